// SPDX-License-Identifier: Apache-2.0

package migrate

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"fmt"
	"slices"

	"tandem/internal/machine"
	"tandem/internal/machine/mem"
)

// A Target may start with the memory of an earlier copy. None of it is trusted: the Target sends a tag of each item
// that it has, and the Source leaves out only those whose tags it finds equal to its own.
//
//	Source ── key ──►                 ── config, boot pieces that differ ──►        ── round 0: pages that differ ──►
//	          ◄── tags of boot pieces                                 ◄── tags of pages
//
// A tag is AES-GMAC under a random key that is new for each clone. A guest sees neither keys nor tags, so whatever it
// has written, two different pages match with a probability below 2^-119.
//
// A list of tags is the item up to which the lists are now complete (8 bytes, little-endian), and then, in ascending order,
// each item (8 bytes) with its tag. A page that is not listed is zero.

// Key is the secret of one clone's tags.
type Key [16]byte

// item numbers the pieces of the boot segments, and after them the pages.
type item uint64

const firstPage item = 1 << 56

func bootItem(segment uint32, offset int) item { return item(segment)<<32 | item(offset/pieceBytes) }

const (
	tagRecord = 8 + 16
	// maxBootItems bounds the tags that a Target may list before those of pages.
	maxBootItems = 1 << 16
)

type tagger struct {
	cipher.AEAD
	nonce [12]byte
}

func newTagger(key Key) (*tagger, error) {
	block, err := aes.NewCipher(key[:])
	if err != nil {
		return nil, err
	}
	gcm, err := cipher.NewGCM(block)
	return &tagger{AEAD: gcm}, err
}

// record appends an item and the tag of its content.
func (t *tagger) record(b []byte, i item, content []byte) []byte {
	binary.LittleEndian.PutUint64(t.nonce[:], uint64(i))
	return t.Seal(append(slices.Grow(b, tagRecord), t.nonce[:8]...), t.nonce[:], nil, content)
}

func itemOf(record []byte) item { return item(binary.LittleEndian.Uint64(record)) }

// listed is what a Source knows of the items that its Target has.
type listed struct {
	*tagger
	key     []byte // until it is sent
	end     item   // the lists are complete before this
	records []byte // that were not compared yet
	own     [tagRecord]byte
}

// Compare has the Source send only what its Target lacks. It comes before the first part.
func (s *Source) Compare(key Key) error {
	t, err := newTagger(key)
	s.listed = &listed{tagger: t, key: key[:]}
	return err
}

// Tags takes a list from Target.Tags.
func (s *Source) Tags(list []byte) error {
	l := s.listed
	if l == nil || len(list)%tagRecord != 8 || itemOf(list) <= l.end || itemOf(list) > firstPage+item(s.m.Pages()) ||
		(len(l.records)+len(list))/tagRecord > maxBootItems+int(s.m.Pages()) {
		return fmt.Errorf("%w: a list of tags is unexpected, or has a wrong size", ErrPart)
	}
	next := l.end
	for record := range slices.Chunk(list[8:], tagRecord) {
		if itemOf(record) < next || itemOf(record) >= itemOf(list) {
			return fmt.Errorf("%w: a list of tags is out of order", ErrPart)
		}
		next = itemOf(record) + 1
	}
	l.end, l.records = itemOf(list), append(l.records, list[8:]...)
	return nil
}

// Waits reports that the next part depends on tags that have not come yet.
func (s *Source) Waits() bool {
	switch l := s.listed; {
	case l == nil || l.key != nil:
		return false
	case s.stage == config:
		return l.end < firstPage
	default:
		pages := int(s.m.Pages())
		return s.round == 0 && l.end < firstPage+item(min(pages-s.copy.Left()+looksPerPart, pages))
	}
}

// compare reports whether the Target has listed an item, and whether with this content. Items are asked for in ascending order.
func (l *listed) compare(i item, content []byte) (has, same bool) {
	if l == nil {
		return false, false
	}
	for len(l.records) > 0 && itemOf(l.records) < i {
		l.records = l.records[tagRecord:]
	}
	has = len(l.records) > 0 && itemOf(l.records) == i
	return has, has && bytes.Equal(l.records[:tagRecord], l.record(l.own[:0], i, content))
}

// Kept is what a Target's host has before the clone.
type Kept struct {
	Boot []machine.Segment // that this host would boot
	// Adopt puts the content of an earlier copy into the Target's memory, which is zero until then. It returns
	// whether the page at an offset may have got some.
	Adopt func() (has func(offset uint64) bool, err error)
	// Drop is called instead if the Source does not compare.
	Drop func()
}

// lister is a Target's side of the comparison.
type lister struct {
	*tagger
	next item
	has  func(offset uint64) bool
}

func (t *Target) takeKey(body []byte) (err error) {
	if t.Kept == nil || t.lister.tagger != nil || len(body) != len(Key{}) {
		return fmt.Errorf("%w: an unexpected key", ErrPart)
	}
	t.lister.tagger, err = newTagger(Key(body))
	return err
}

// Tags appends the next list for Source.Tags, and reports whether there is one now.
func (t *Target) Tags(b []byte) ([]byte, bool) {
	l := &t.lister
	if l.tagger == nil || t.ended || l.next > 0 && (t.m == nil || t.hasListed()) {
		return b, false
	}
	if l.next == 0 {
		l.next, b = firstPage, binary.LittleEndian.AppendUint64(b, uint64(firstPage))
		for segment, s := range t.Kept.Boot {
			for at := 0; at < len(s.Data); at += pieceBytes {
				b = l.record(b, bootItem(uint32(segment), at), s.Data[at:min(at+pieceBytes, len(s.Data))])
			}
		}
		return b, true
	}
	end := min(l.next+2*looksPerPart, firstPage+item(t.m.Pages()))
	for b = binary.LittleEndian.AppendUint64(b, uint64(end)); l.next < end; l.next++ {
		if p := mem.PFN(l.next - firstPage); l.has(uint64(p) * mem.PageSize) {
			if content := t.m.AdoptPage(p); content != nil {
				b = l.record(b, l.next, content)
			}
		}
	}
	return b, true
}

// hasListed reports whether no page is left that the Source has not been told of.
func (t *Target) hasListed() bool {
	return t.lister.tagger == nil || t.lister.next == firstPage+item(t.m.Pages())
}

// ownPiece returns the next piece of a boot segment from this host's own.
func (t *Target) ownPiece(segment int) []byte {
	if t.lister.tagger == nil || segment >= len(t.Kept.Boot) {
		return nil
	}
	own := t.Kept.Boot[segment].Data
	own = own[min(len(t.boot[segment]), len(own)):]
	return own[:min(pieceBytes, len(own))]
}

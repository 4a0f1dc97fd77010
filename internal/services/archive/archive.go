// SPDX-License-Identifier: Apache-2.0

// Package archive keeps the history of VMs in a directory or an S3 bucket: a base from time to time, and the log
// between the bases.
//
//	config                        the format's version, and proof of the key
//	VM/bases/TIME-RUN-SEQ-PARENT  a base: the roots of its images, and the VM's definition
//	VM/partial/TIME               the part of a base that is uploaded, so that it can be continued
//	VM/packs/ID                   blocks of images, and the nodes of their trees
//	VM/log/HOUR/FROM-UNTIL-RUN-AFTER-LAST  a segment of the log
//	VM/runs/RUN-BRANCH            who wrote a run (tree.go)
//	VM/runs/rewind-TIME-BRANCH    which moment a branch continues from then on
//	VM/runs/takeover-TIME-BRANCH  that a branch replaces the others (takeover.go)
//	VM/contacts/BRANCH-COUNTDOWN  the VM's addresses, and the VMs that it talks to (contacts.go)
//	VM/holds/ID-DAY-BASE          that a restored VM still reads a base (hold.go)
//	site/CLUSTER-COUNTDOWN        what a cluster has beside the histories (site.go)
//
// An object is written once and never changed, and a base is written after all that it refers to. So a writer needs no
// right to delete, and a crash leaves nothing that a reader would use. Everything is compressed, encrypted and
// authenticated together with its name. docs/internals/formats.md has the bytes.
package archive

import (
	"bytes"
	"context"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/crypto/chacha20poly1305"
)

// Version is the version of the format.
const Version = 1

const (
	configName  = "config"
	configMagic = "tandem archive "
	// maxObject bounds every object, and what it decompresses to.
	maxObject = 64 << 20
)

// Errors of Open.
var (
	ErrNone     = errors.New("there is no archive at this address")
	ErrWrongKey = errors.New("the key does not open this archive")
	errNewer    = errors.New("upgrade tandem")
)

// DamageError is an object that is missing, or is not what was written.
type DamageError struct {
	Object string
	Why    string
}

func (e *DamageError) Error() string { return "the archive's object " + e.Object + " " + e.Why }

// IsDamage reports whether an error is a DamageError, and so will not pass by itself.
func IsDamage(err error) bool { return errors.As(err, new(*DamageError)) }

// IsSpoiled reports whether an error of Open is one that an overwritten or deleted object would cause.
func IsSpoiled(err error) bool {
	return IsDamage(err) || errors.Is(err, ErrNone) || errors.Is(err, ErrWrongKey) || errors.Is(err, errNewer)
}

// Archive is an open archive. It can be used by several goroutines.
type Archive struct {
	bucket  Bucket
	aead    cipher.AEAD
	sumKey  []byte
	nameKey []byte
}

// New returns the archive in a bucket, without looking at it.
func New(b Bucket, key Key) *Archive {
	aead, _ := chacha20poly1305.NewX(key.derive("encryption")) // the key has the right size
	return &Archive{bucket: b, aead: aead, sumKey: key.derive("sums"), nameKey: key.derive("names")}
}

// At is New for a place and the text of a key.
func At(p Place, key string) (*Archive, error) {
	parsed, err := ParseKey([]byte(key))
	if err != nil {
		return nil, err
	}
	bucket, err := OpenBucket(p)
	if err != nil {
		return nil, err
	}
	return New(bucket, parsed), nil
}

// Create makes an empty archive with a name, or opens one that exists.
func (a *Archive) Create(ctx context.Context, name string) error {
	if _, err := a.Open(ctx); !errors.Is(err, ErrNone) {
		return err
	}
	head := fmt.Appendf(nil, "%s%d\n", configMagic, Version)
	if err := a.bucket.Put(ctx, configName, a.seal(head, []byte(name), []byte(configName))); err != nil {
		return err
	}
	_, err := a.Open(ctx) // somebody else may have been first
	return err
}

// Open checks that the archive exists and that the key is right, and returns the name that it was created with.
func (a *Archive) Open(ctx context.Context) (name string, err error) {
	b, err := a.bucket.Get(ctx, configName, 0, 0)
	if errors.Is(err, ErrMissing) {
		return "", ErrNone
	} else if err != nil {
		return "", asDamage(configName, err)
	}
	line, sealed, _ := bytes.Cut(b, []byte("\n"))
	number, ours := strings.CutPrefix(string(line), configMagic)
	switch version, err := strconv.Atoi(number); {
	case !ours || err != nil:
		return "", &DamageError{configName, "is not the beginning of a tandem archive"}
	case version != Version:
		return "", fmt.Errorf("the archive has version %d, and this tandem reads version %d: %w", version, Version, errNewer)
	}
	plain, err := a.unseal(sealed, []byte(configName), 256)
	if err != nil {
		return "", ErrWrongKey
	}
	return string(plain), nil
}

// Check reports whether the archive accepts uploads.
func (a *Archive) Check(ctx context.Context) error {
	return a.bucket.Put(ctx, "checks/write", nil)
}

const appendOnlyName = "append-only"

// MarkAppendOnly tells the clusters that will restore from the archive whether they must not prune it.
func (a *Archive) MarkAppendOnly(ctx context.Context, on bool) error {
	if on {
		return a.bucket.Put(ctx, appendOnlyName, nil)
	}
	return a.bucket.Delete(ctx, appendOnlyName)
}

// IsAppendOnly reports whether the archive has that mark.
func (a *Archive) IsAppendOnly(ctx context.Context) (bool, error) {
	_, err := a.bucket.Get(ctx, appendOnlyName, 0, 0)
	if errors.Is(err, ErrMissing) {
		return false, nil
	}
	return true, err
}

// VMs returns the names of the VMs that have a base. One whose bases are all damaged is left out.
func (a *Archive) VMs(ctx context.Context) (names []string, err error) {
	dirs, err := a.bucket.Directories(ctx)
	for _, dir := range dirs {
		h := &History{Archive: a, dir: dir + "/"}
		bases, err := h.Bases(ctx)
		if err != nil {
			return nil, err
		}
		for i := len(bases) - 1; i >= 0; i-- {
			b, err := h.Base(ctx, bases[i])
			if err == nil && a.Of(b.VM).dir == h.dir {
				names = append(names, b.VM)
				break
			} else if err != nil && !IsDamage(err) {
				return nil, err
			}
		}
	}
	return names, err
}

// History is what an archive has of one VM.
type History struct {
	*Archive
	vm  string
	dir string // ends with a slash

	own    Author     // see As
	choice string     // see On
	others bool       // see Others
	cache  *blobCache // see Cached

	restored BaseName // see Continuing
}

// Of returns the history of a VM, which may be empty.
func (a *Archive) Of(vm string) *History {
	return &History{Archive: a, vm: vm, dir: hex.EncodeToString(mac(a.nameKey, []byte(vm))[:8]) + "/"}
}

// get reads and opens a whole object.
func (h *History) get(ctx context.Context, name string) ([]byte, error) {
	b, err := h.bucket.Get(ctx, h.dir+name, 0, 0)
	if err != nil {
		return nil, asDamage(h.dir+name, err)
	}
	if b, err = h.unseal(b, []byte(h.dir+name), maxObject); err != nil {
		return nil, &DamageError{h.dir + name, "is damaged"}
	}
	return b, nil
}

// getJSON reads an object that putJSON wrote.
func (h *History) getJSON(ctx context.Context, name string, v any) error {
	text, err := h.get(ctx, name)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(text, v); err != nil {
		return &DamageError{h.dir + name, fmt.Sprintf("is invalid: %.200v", err)}
	}
	return nil
}

func (h *History) putJSON(ctx context.Context, name string, v any) error {
	text, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return h.bucket.Put(ctx, h.dir+name, h.seal(nil, text, []byte(h.dir+name)))
}

func asDamage(object string, err error) error {
	switch {
	case errors.Is(err, ErrMissing):
		return &DamageError{object, "is missing"}
	case errors.Is(err, ErrSize):
		return &DamageError{object, "has the wrong size"}
	}
	return err
}

func mac(key, b []byte) []byte {
	h := hmac.New(sha256.New, key)
	h.Write(b)
	return h.Sum(nil)
}

// Both are made with valid options, and only when they are needed: replicas are the same program.
var (
	compressor = sync.OnceValue(func() *zstd.Encoder {
		e, _ := zstd.NewWriter(nil, zstd.WithEncoderCRC(false), zstd.WithEncoderConcurrency(2), zstd.WithWindowSize(1<<20), zstd.WithLowerEncoderMem(true))
		return e
	})
	decompressor = sync.OnceValue(func() *zstd.Decoder {
		d, _ := zstd.NewReader(nil, zstd.WithDecoderMaxMemory(maxObject))
		return d
	})
)

// seal appends the compressed and encrypted form of some bytes, which opens only with the same label.
func (a *Archive) seal(to, plain, label []byte) []byte {
	var nonce [chacha20poly1305.NonceSizeX]byte
	_, _ = rand.Read(nonce[:]) // it never fails
	return a.aead.Seal(append(to, nonce[:]...), nonce[:], compressor().EncodeAll(plain, nil), label)
}

func (a *Archive) unseal(sealed, label []byte, limit int) ([]byte, error) {
	if len(sealed) < chacha20poly1305.NonceSizeX {
		return nil, ErrSize
	}
	packed, err := a.aead.Open(nil, sealed[:chacha20poly1305.NonceSizeX], sealed[chacha20poly1305.NonceSizeX:], label)
	if err != nil {
		return nil, err
	}
	plain, err := decompressor().DecodeAll(packed, nil)
	if len(plain) > limit {
		return nil, ErrSize
	}
	return plain, err
}

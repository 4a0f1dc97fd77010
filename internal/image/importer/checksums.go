// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"cmp"
	"context"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"regexp"
	"strings"

	"tandem/internal/base/sandbox"
	"tandem/internal/image/internal/fileio"
	"tandem/internal/image/vmdef"
)

// checksums are the lines of an OVF package's manifest, its .mf file (DSP0243 §5.1), by file name.
type checksums map[string]checksum

type checksum struct{ algorithm, digest string }

var (
	checksumLine = regexp.MustCompile(`(?m)^\W*([\w-]{1,20}) *\((.*)\) *= *([[:xdigit:]]+)\s*$`)
	algorithms   = map[string]func() hash.Hash{"SHA1": sha1.New, "SHA256": sha256.New, "SHA512": sha512.New,
		"SHA2-256": sha256.New, "SHA2-512": sha512.New} // as OpenSSL 3 writes them
)

func (in *importing) readChecksums(ctx context.Context, r io.Reader) error {
	text, err := fileio.ReadAll(r, vmdef.MaxSize)
	if err != nil {
		return fmt.Errorf("its manifest (.mf): %w: export the machine again", err)
	}
	lines, err := parseChecksums.Run(ctx, text)
	in.checksums = checksums{}
	for _, l := range lines {
		sum, base := checksum{l.Algorithm, l.Digest}, baseName(string(l.Name))
		in.checksums[slashed(string(l.Name))] = sum
		in.checksums[base] = cmp.Or(in.checksums[base], sum)
	}
	return err
}

type manifestLine struct {
	Name              []byte // need not be UTF-8
	Algorithm, Digest string
}

var parseChecksums = sandbox.Define("checksums", func(text []byte, _ []*io.SectionReader) (lines []manifestLine, _ error) {
	for _, m := range checksumLine.FindAllStringSubmatch(string(text), maxMembers) {
		lines = append(lines, manifestLine{[]byte(m[2]), strings.ToUpper(m[1]), strings.ToLower(m[3])})
	}
	return lines, nil
})

// verify compares a disk's file with the manifest, if there is one.
func (in *importing) verify(ctx context.Context, name string, f io.ReaderAt) error {
	if in.checksums == nil {
		return nil
	}
	want := cmp.Or(in.checksums[name], in.checksums[baseName(name)])
	newHash := algorithms[want.algorithm]
	if newHash == nil {
		in.Archive.Progress.Note(fmt.Sprintf("not checked: whether %.200q is intact, because the manifest has no SHA-1, SHA-256 or SHA-512 checksum for it", baseName(name)))
		return nil
	}
	h, r := newHash(), whole(f)
	for ctx.Err() == nil {
		switch _, err := io.CopyN(h, r, 4<<20); {
		case err == nil:
		case !errors.Is(err, io.EOF):
			return fileio.Why(err)
		case hex.EncodeToString(h.Sum(nil)) != want.digest:
			return errors.New("it does not match its checksum in the manifest: copy or export the machine again, or remove the .mf file if you changed the disk on purpose")
		default:
			return nil
		}
	}
	return ctx.Err()
}

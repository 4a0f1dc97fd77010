// SPDX-License-Identifier: Apache-2.0

package dockerstore

import (
	"archive/tar"
	"bufio"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/klauspost/compress/gzip"
	"github.com/vbatts/tar-split/tar/asm"
	"github.com/vbatts/tar-split/tar/storage"

	"tandem/internal/image/ext4"
	"tandem/internal/image/tree"
)

const (
	maxEntries = 1 << 22  // of a layer
	maxPadding = 16 << 20 // bytes after its last entry

	// OCI image specification, "Whiteouts".
	whiteout = ".wh."
	opaque   = ".wh..wh..opq"
)

type layer struct {
	diff   v1.Hash // of its tar archive
	chain  string  // OCI image specification, "Layer ChainID"
	parent *layer
}

func newLayer(diff v1.Hash, parent *layer) *layer {
	if parent == nil {
		return &layer{diff, diff.Hex, nil}
	}
	return &layer{diff, fmt.Sprintf("%x", sha256.Sum256([]byte("sha256:"+parent.chain+" "+diff.String()))), parent}
}

// link is a short name, with which the options of a mount fit into a page.
func (l *layer) link() string { return strings.ToUpper(fmt.Sprintf("%.26s", l.chain)) }

func (s *Store) addLayer(ctx context.Context, l *layer, img v1.Image, progress io.Writer) error {
	dir, record := root+"overlay2/"+l.chain, root+"image/overlay2/layerdb/sha256/"+l.chain
	if _, _, err := s.fs.Stat(dir); err == nil {
		return nil
	}
	blob, err := img.LayerByDiffID(l.diff)
	if err != nil {
		return err
	}
	r, err := blob.Uncompressed()
	if err != nil {
		return err
	}
	defer r.Close()
	s.dir(dir, 0o710)
	hash := sha256.New()
	size, headers, err := s.unpack(ctx, dir+"/diff", bufio.NewReaderSize(io.TeeReader(r, io.MultiWriter(hash, progress)), 1<<20))
	if err != nil {
		return err
	}
	if fmt.Sprintf("%x", hash.Sum(nil)) != l.diff.Hex {
		return errors.New("its checksum is wrong: fetch or save the image again")
	}
	s.file(record+"/diff", l.diff.String())
	s.file(record+"/size", fmt.Sprint(size))
	s.file(record+"/cache-id", l.chain)
	s.file(record+"/tar-split.json.gz", headers)
	s.file(dir+"/link", l.link())
	s.file(dir+"/committed", "")
	if l.parent != nil {
		var lower []string
		for below := l.parent; below != nil; below = below.parent {
			lower = append(lower, "l/"+below.link())
		}
		s.file(record+"/parent", "sha256:"+l.parent.chain)
		s.file(dir+"/lower", strings.Join(lower, ":"))
		s.dir(dir+"/work", 0o700)
	}
	return s.fs.Symlink(root+"overlay2/l/"+l.link(), "../"+l.chain+"/diff", ext4.Attr{Time: s.time})
}

// unpack returns the size of a layer's files, and the headers from which docker save and docker push make the same archive again.
func (s *Store) unpack(ctx context.Context, dir string, r io.Reader) (size int64, headers string, err error) {
	var packed strings.Builder
	z := gzip.NewWriter(&packed)
	archive, done, err := asm.NewInputTarStreamWithDone(r, storage.NewJSONPacker(z), nil)
	if err != nil {
		return 0, "", err
	}
	err = s.fs.Within(dir, func() error {
		t := tar.NewReader(archive)
		for range maxEntries {
			h, err := t.Next()
			if err == io.EOF {
				_, err = io.Copy(io.Discard, io.LimitReader(archive, maxPadding))
				return err
			}
			if err == nil {
				size, err = size+h.Size, cmp.Or(ctx.Err(), s.extract(h, t))
			}
			if err != nil {
				return err
			}
		}
		return fmt.Errorf("it has more than %d files", maxEntries)
	})
	err = cmp.Or(err, archive.Close(), <-done, z.Close())
	return size, packed.String(), err
}

// extract makes an entry of a layer. Whiteouts get the form of Linux's overlayfs.
func (s *Store) extract(h *tar.Header, body io.Reader) error {
	h.Name = path.Clean("/" + h.Name)
	switch dir, base := path.Split(h.Name); {
	case base == opaque:
		return s.fs.Within(dir, func() error {
			return s.fs.AddXattrs("/", tree.Xattr{Name: "trusted.overlay.opaque", Value: []byte("y")})
		})
	case strings.HasPrefix(base, whiteout):
		return s.fs.Mknod(dir+base[len(whiteout):], ext4.Char, 0, 0, ext4.Attr{Time: h.ModTime})
	}
	maps.DeleteFunc(h.PAXRecords, func(key, _ string) bool { return strings.HasPrefix(key, ext4.XattrRecord+"trusted.overlay.") })
	if err := s.fs.Extract(h, body); !errors.Is(err, ext4.ErrXattr) { // Docker also skips attributes such as those of macOS
		return err
	}
	return nil
}

// SPDX-License-Identifier: Apache-2.0

package image

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"tandem/internal/base/atomicfile"
	"tandem/internal/base/textfile"
	"tandem/internal/image/internal/fileio"
)

// BootCache is a directory of the files that VMs boot, each named by its SHA-256:
//
//	SUM           a kernel, an initrd, firmware, a seed or a manifest
//	SUM.image/    links to the manifest SUM and the files it lists: an image without a disk
//
// A file gets its name only when it is complete, verified and durable. The mode of the directory
// decides who may read it.
type BootCache struct {
	Dir   string
	Limit int64 // bytes of one file
}

const imageSuffix = ".image"

var sumPattern = regexp.MustCompile(`^[0-9a-f]{64}$`)

// IsSum reports whether s is a SHA-256 in lower-case hex.
func IsSum(s string) bool { return sumPattern.MatchString(s) }

// Path returns the path of the file with a hash.
func (c BootCache) Path(sum string) string { return filepath.Join(c.Dir, filepath.Base(sum)) }

// ImageDir returns the directory of the image whose manifest has a hash.
func (c BootCache) ImageDir(sum string) string { return c.Path(sum) + imageSuffix }

// Has reads the file with a hash and reports whether it is intact.
func (c BootCache) Has(sum string) bool {
	f, err := os.Open(c.Path(sum))
	if err != nil {
		return false
	}
	defer f.Close()
	is, _, err := fileio.HashFile(f)
	return err == nil && is == sum
}

// ErrOtherContent says that a file does not have the hash that was asked for.
var ErrOtherContent = errors.New("its content does not match its hash")

// Put stores what r holds, if it has the hash sum.
func (c BootCache) Put(sum string, r io.Reader) error {
	return atomicfile.Fill(c.Path(sum), 0o644, func(f *os.File) error {
		h := sha256.New()
		n, err := io.Copy(io.MultiWriter(f, h), io.LimitReader(r, c.Limit+1))
		switch {
		case err != nil:
			return err
		case n > c.Limit:
			return fmt.Errorf("it is larger than %s", Bytes(c.Limit))
		case hex.EncodeToString(h.Sum(nil)) != sum:
			return ErrOtherContent
		}
		return nil
	})
}

// Files returns the hashes of the boot files that a cached manifest lists, by file name.
func (c BootCache) Files(manifest string) (map[string]string, error) {
	text, err := textfile.Read(c.Path(manifest), 16<<20)
	if err != nil {
		return nil, err
	}
	var m Manifest
	if err := json.Unmarshal(text, &m); err != nil {
		return nil, fmt.Errorf("%s: %w", ManifestName, err)
	}
	files := map[string]string{}
	for _, name := range HashedFiles {
		sum, listed := m.SHA256[name]
		if !listed {
			continue
		}
		if !IsSum(sum) {
			return nil, fmt.Errorf("%s gives no SHA256 of the %s", ManifestName, name)
		}
		files[name] = sum
	}
	return files, nil
}

// Link makes the ImageDir of a cached manifest, or completes it.
func (c BootCache) Link(manifest string) error {
	files, err := c.Files(manifest)
	if err != nil {
		return err
	}
	files[ManifestName] = manifest
	dir := c.ImageDir(manifest)
	if err := errors.Join(os.MkdirAll(dir, 0o755), os.Chmod(dir, 0o755)); err != nil {
		return err
	}
	for name, sum := range files {
		if err := os.Symlink(filepath.Join("..", sum), filepath.Join(dir, name)); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	return nil
}

// Sweep removes every entry for which keep returns false. keep gets the entry's hash, or the name
// of an unfinished file.
func (c BootCache) Sweep(keep func(sum string) bool) error {
	entries, err := os.ReadDir(c.Dir)
	for _, e := range entries {
		if !keep(strings.TrimSuffix(e.Name(), imageSuffix)) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(c.Dir, e.Name())))
		}
	}
	return err
}

// ManifestPath returns the path of the manifest of the image in dir.
func ManifestPath(dir string) string { return filepath.Join(dir, ManifestName) }

// ManifestSum returns the SHA-256 of the manifest of the image in dir, which identifies all its boot files.
func ManifestSum(dir string) (string, error) {
	text, err := textfile.Read(ManifestPath(dir), 16<<20)
	return fmt.Sprintf("%x", sha256.Sum256(text)), err
}

// SeedSum returns the SHA-256 of the image's cloud-init seed, or "" if it has none.
func (m *Manifest) SeedSum() string { return m.SHA256[SeedName] }

// DiskPath returns the path of the disk of the image in dir.
func DiskPath(dir string) string { return filepath.Join(dir, DiskName) }

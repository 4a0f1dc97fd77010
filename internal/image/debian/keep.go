// SPDX-License-Identifier: Apache-2.0

package debian

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"tandem/internal/base/sandbox"
	"tandem/internal/image"
	"tandem/internal/image/ext4"
)

// WrittenError says that a new image would take the place of what a guest has written.
type WrittenError struct {
	Dir  string
	Last time.Time // it was written to
}

func (e *WrittenError) Error() string {
	return fmt.Sprintf("image %s: its disk was modified, most recently on %s: choose another name, or use --replace, which discards everything on the disk",
		e.Dir, e.Last.Local().Format("2006-01-02 15:04"))
}

// hold makes sure that the image in the directory may be replaced, and that nobody starts it
// meanwhile. Without a Hold the directory is the caller's own, with all that is in it.
func (o *Options) hold() (release func() error, err error) {
	release = func() error { return nil }
	disk := filepath.Join(o.Dir, image.DiskName)
	_, err = os.Stat(disk)
	if o.Hold == nil || errors.Is(err, os.ErrNotExist) {
		return release, nil
	}
	if err != nil {
		return nil, BadDir(err)
	}
	if release, err = o.Hold(disk); err != nil {
		return nil, fmt.Errorf("image %s can't be replaced: %w", o.Dir, err)
	}
	if last, is := Modified(o.Dir); is && !o.Replace {
		_ = release()
		return nil, &WrittenError{o.Dir, last}
	}
	return release, nil
}

// Modified reports whether a disk of the image in a directory may hold more than the image was made with, and when it was written.
func Modified(dir string) (last time.Time, is bool) {
	for i, name := range image.DiskFiles() {
		disk := filepath.Join(dir, name)
		if st, err := os.Stat(disk); err == nil && !st.ModTime().Equal(untouched) && (i > 0 || written(dir, disk, st)) {
			return st.ModTime(), true
		}
	}
	return time.Time{}, false
}

// Spare refuses a directory whose image must stay, before any work is done for a new one.
func (o *Options) Spare() error {
	if err := usableDir(o.Dir); err != nil {
		return err
	}
	release, err := o.hold()
	if err != nil {
		return err
	}
	return release()
}

// untouched is the time of a disk to which nobody has written since it was made: a write
// gives it another one.
var untouched = time.Unix(1_000_000_000, 0).UTC()

// stamp marks a disk as untouched, if there is one.
func stamp(disk string) error {
	err := os.Chtimes(disk, untouched, untouched)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}

// written reports whether a disk may hold more than what the image was made with.
func written(dir, disk string, st os.FileInfo) bool {
	if st.ModTime().Equal(untouched) {
		return false
	}
	// Earlier programs left no stamp. Their disks were ready before the manifest, and a file
	// system that they made was never mounted.
	m, err := image.ReadManifest(dir)
	about, err2 := os.Stat(filepath.Join(dir, image.ManifestName))
	return err != nil || err2 != nil || st.ModTime().After(about.ModTime()) || m.Kind == image.KindImport || mounted(disk, st.Size())
}

func mounted(disk string, size int64) bool {
	f, err := os.Open(disk)
	if err != nil {
		return true
	}
	defer f.Close()
	was, err := wasMounted.Run(context.Background(), struct{}{}, io.NewSectionReader(f, 0, size))
	return err != nil || was
}

var wasMounted = sandbox.Define("was-mounted", func(_ struct{}, disks []*io.SectionReader) (bool, error) {
	fs, err := ext4.OpenReader(disks[0], disks[0].Size())
	return err == nil && fs.Mounted, err
})

// SPDX-License-Identifier: Apache-2.0

package store

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"tandem/internal/services/filedisk"
	"tandem/internal/services/store/wire"
)

// Clients make, grow and remove exports while the store serves. Who may write to all disks may do
// no more harm so; files are made and removed in Config.Folder only.

// change does what a client wants of an export.
func (c *conn) change(o option) error {
	w, ok := wire.ParseChange(o.data)
	if !ok {
		return c.reply(o, wire.RepErrInvalid, []byte("malformed request to change an export"))
	}
	done, err := "", error(nil)
	switch w.Kind {
	case wire.MakeExport:
		done, err = "made", c.store.makeExport(w.Export, w.Size)
	case wire.GrowExport:
		done, err = "grown", c.store.growExport(w.Export, w.Size)
	case wire.RemoveExport:
		done, err = "removed", c.store.removeExport(w.Export, w.From)
	}
	if err != nil {
		kind, text := explain(err)
		if kind == wire.RepErrPlatform {
			c.log.Warn("an export can't be changed", "export", w.Export, "error", err)
			text = err.Error()
		}
		return c.reply(o, kind, []byte(text))
	}
	c.log.Info("export "+done, "export", w.Export, "bytes", w.Size)
	return c.reply(o, wire.RepAck, nil)
}

// checkSize refuses what is no size of a disk.
func checkSize(size uint64) error {
	if size == 0 || size > math.MaxInt64 || size%filedisk.SectorSize != 0 {
		return refusal(fmt.Sprintf("%d bytes is not a valid disk size: give a multiple of %d", size, filedisk.SectorSize))
	}
	return nil
}

// makeExport makes an empty disk, which takes space as it is written to.
func (s *store) makeExport(name string, size uint64) (err error) {
	if s.cfg.Folder == "" {
		return refusal("this store has no directory to create disks in: start it with --dir")
	}
	if err := checkSize(size); err != nil {
		return err
	}
	e := Export{Name: name, Path: filepath.Join(s.cfg.Folder, name+".raw")}
	if err := s.reserve(e); err != nil {
		return refusal(err.Error())
	}
	defer func() {
		if err != nil {
			s.mu.Lock()
			defer s.mu.Unlock()
			delete(s.followed, name)
		}
	}()
	f, err := os.OpenFile(e.Path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return refusal(fmt.Sprintf("%s already exists: if it is a disk, the store will serve it in a moment", e.Path))
	}
	if err != nil {
		return err
	}
	var x *export
	if err = errors.Join(f.Truncate(int64(size)), f.Sync(), f.Close()); err == nil {
		x, err = s.openExport(e)
	}
	if err != nil {
		os.Remove(e.Path)
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.exports = append(s.exports, x)
	return nil
}

// reserve keeps the name of a new export from the goroutine that looks at the folder.
func (s *store) reserve(e Export) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.followed[e.Name] != "" {
		return fmt.Errorf("export %s already exists", e.Name)
	}
	if err := check(append(s.known(), e)); err != nil {
		return err
	}
	s.followed[e.Name] = e.Path
	return nil
}

func (s *store) growExport(name string, size uint64) error {
	x, err := s.find(name)
	if err != nil {
		return err
	}
	switch now := x.disk.Size(); {
	case x.readOnly:
		return refusal(fmt.Sprintf("export %s is read-only", name))
	case size < now:
		return refusal(fmt.Sprintf("export %s has %d bytes, and cannot shrink", name, now))
	}
	if err := checkSize(size); err != nil {
		return err
	}
	defer x.verifier.checks.Hold()()
	return x.disk.Grow(size)
}

// removeExport deletes a disk of the folder, and what was noted of its epochs and its VM.
func (s *store) removeExport(name string, from wire.User) error {
	x, err := s.find(name)
	if err != nil {
		return err
	}
	s.mu.Lock()
	ours := s.followed[name] == x.path
	s.mu.Unlock()
	switch {
	case !ours:
		return refusal(fmt.Sprintf("export %s is given on the store's command line, not found in its directory: remove it from the command line", name))
	case x.readOnly:
		return refusal(fmt.Sprintf("export %s is read-only: remove its file, %s", name, x.path))
	}
	if err := x.vacate(from); err != nil {
		return err
	}
	if err := os.Remove(x.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	notes, _ := filepath.Glob(strings.TrimSuffix(x.state, ".epoch") + "@*.epoch") // of VMs that shared it
	for _, suffix := range []string{filedisk.IntentsSuffix, filedisk.SumsSuffix, verifiedSuffix} {
		notes = append(notes, x.checksBase()+suffix)
	}
	for _, path := range append(notes, x.state, x.ownerFile) {
		err = errors.Join(err, os.RemoveAll(path))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.followed, name)
	s.exports = slices.DeleteFunc(s.exports, func(o *export) bool { return o == x })
	return err
}

// vacate retires an export that belongs to a VM, or to none, and that nobody uses.
func (x *export) vacate(from wire.User) error {
	x.mu.Lock()
	owner := x.owner
	x.mu.Unlock()
	if !owner.Is(from) {
		return refusal(fmt.Sprintf("export %s now belongs to the VM %.40s: check its owner and try again", x.name, owner.VM))
	}
	for range 2 {
		if x.retire() {
			return nil
		}
		if by := x.user(); by != nil && !by.leaves() {
			return by.refusal
		}
	}
	return refusal(fmt.Sprintf("export %s is in use", x.name))
}

// user is somebody who has the export open.
func (x *export) user() *occupied {
	x.mu.Lock()
	defer x.mu.Unlock()
	for c := range x.conns {
		return &occupied{refusal(fmt.Sprintf("export %s is in use by %s: stop that first", x.name, c.name())), c}
	}
	return nil
}

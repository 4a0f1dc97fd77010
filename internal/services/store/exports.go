// SPDX-License-Identifier: Apache-2.0

package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"tandem/internal/base/async"
	"tandem/internal/services/filedisk"
)

// After a power cut disks come late: a file system that is mounted by then, a volume of a
// SAN. So what can't be opened keeps no other export from being served, and is tried again.

// lookTime is how often that is.
const lookTime = 5 * time.Second

var exportName = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_.-]{0,127}$`)

// check finds what no waiting fixes.
func check(exports []Export) error {
	for i, e := range exports {
		if !exportName.MatchString(e.Name) {
			return fmt.Errorf("%q is not a valid export name: use letters, digits, '-', '_' and '.'", e.Name)
		}
		for _, other := range exports[:i] {
			switch {
			case other.Name == e.Name:
				return fmt.Errorf("two exports have the name %s: rename one", e.Name)
			case !(other.ReadOnly && e.ReadOnly) && sameFile(other.Path, e.Path):
				return fmt.Errorf("exports %s and %s are the same disk, %s: remove one", other.Name, e.Name, e.Path)
			}
		}
	}
	return nil
}

func sameFile(a, b string) bool {
	is, err := os.Stat(a)
	other, err2 := os.Stat(b)
	return err == nil && err2 == nil && os.SameFile(is, other)
}

// openMissing opens the exports whose disks are there by now, and says what is wrong with
// the others. The caller holds s.looking.
func (s *store) openMissing() error {
	var errs []error
	var left []Export
	for _, e := range s.missing {
		x, err := s.reopen(e)
		if err != nil {
			left, errs = append(left, e), append(errs, err)
			continue
		}
		s.mu.Lock()
		s.exports = append(s.exports, x)
		s.mu.Unlock()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.missing = left
	return errors.Join(errs...)
}

// lookForMissing keeps the exports in step with their files until ctx ends.
func (s *store) lookForMissing(ctx context.Context) {
	said := ""
	for {
		err := s.rescan()
		text := ""
		if err != nil {
			text = err.Error()
		}
		if text != said && err != nil {
			s.log.Error("some exports can't be opened; the store keeps trying", "every", s.look, "error", err)
		}
		said = text
		if !async.Sleep(ctx, s.look) {
			return
		}
	}
}

func (s *store) openExport(e Export) (*export, error) {
	beside := filepath.Dir(e.Path)
	if !e.ReadOnly && usedByOlder(filepath.Join(cmp.Or(s.cfg.StateDir, beside), e.Name)) {
		_ = filedisk.KeepRaw(e.Path) // what is wrong with the file shows when it is opened
	}
	f, err := filedisk.OpenFile(e.Path, filedisk.Options{ReadOnly: e.ReadOnly, Direct: s.cfg.Direct, Raw: e.Raw})
	if err != nil {
		return nil, fmt.Errorf("export %s: %w", e.Name, err)
	}
	x := &export{name: e.Name, path: e.Path, raw: e.Raw, device: f.Device(), disk: f, temp: cmp.Or(s.cfg.StateDir, beside), readOnly: e.ReadOnly, allowUnprotected: s.cfg.AllowUnprotected, conns: map[*conn]struct{}{}}
	served := x.lastServed()
	if !e.ReadOnly {
		err = x.openState(s.cfg.StateDir, beside, f.Device())
	}
	if err != nil {
		f.Close()
		return nil, fmt.Errorf("export %s: %w", e.Name, err)
	}
	x.verifier = s.startVerifier(x, f, served)
	s.log.Info("export opened", "export", e.Name, "path", e.Path, "bytes", f.Size(), "epoch", x.newest.epoch)
	return x, nil
}

// usedByOlder reports an export on which a protected VM ran under a store that noted neither
// whose it is nor what a guest writes to the beginning of its disk.
func usedByOlder(state string) bool {
	epoch, err := loadEpoch(state + ".epoch")
	_, noted := os.Stat(state + ".vm")
	return err == nil && epoch > 0 && errors.Is(noted, fs.ErrNotExist)
}

// lookUp returns an export by its name, the only one also without.
func (s *store) lookUp(name string) (*export, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	only := name == "" && len(s.cfg.Exports) == 1 && s.cfg.Folder == ""
	for _, x := range s.exports {
		if x.name == name || only {
			return x, nil
		}
	}
	for _, e := range s.missing {
		if e.Name == name || only {
			return nil, errMissing
		}
	}
	return nil, errNoExport
}

func (s *store) served() []*export {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.exports)
}

// ailing returns the exports whose directory takes no test write. Block devices are not tested.
func (s *store) ailing() []*export {
	return slices.DeleteFunc(s.served(), func(x *export) bool {
		return x.device || x.readOnly || s.drives.Check(filepath.Dir(x.path), time.Now()) == nil
	})
}

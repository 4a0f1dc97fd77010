// SPDX-License-Identifier: Apache-2.0

package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// The disks in Config.Folder are exports for as long as they lie there: one that is added is
// served soon, one that is removed is let go when nobody uses it.

// folderKinds are the files that count as disks, and whether they are only read.
var folderKinds = map[string]bool{".raw": false, ".img": false, ".iso": true}

// settled is how long nothing has written to a file that is taken for a whole disk.
const settled = 3 * time.Second

// follow looks at the folder. The caller holds s.looking.
func (s *store) follow() error {
	if s.cfg.Folder == "" {
		return nil
	}
	list, err := os.ReadDir(s.cfg.Folder)
	if err != nil {
		return fmt.Errorf("the disk directory: %w", err)
	}
	var errs []error
	for _, f := range list {
		errs = append(errs, s.adopt(f.Name()))
	}
	s.letGo()
	return errors.Join(errs...)
}

// adopt makes a file of the folder an export, if it is a disk.
func (s *store) adopt(file string) error {
	ext := filepath.Ext(file)
	readOnly, isDisk := folderKinds[ext]
	e := Export{Name: strings.TrimSuffix(file, ext), Path: filepath.Join(s.cfg.Folder, file), ReadOnly: readOnly}
	s.mu.Lock()
	known := s.followed[e.Name] == e.Path
	s.mu.Unlock()
	if !isDisk || strings.HasPrefix(file, ".") || known {
		return nil
	}
	if st, err := os.Stat(e.Path); err != nil || st.IsDir() || time.Since(st.ModTime()) < settled {
		return nil // it is gone again, or being written
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := check(append(s.known(), e)); err != nil {
		return err
	}
	s.missing, s.followed[e.Name] = append(s.missing, e), e.Path
	return nil
}

// known are all exports, with mu held, those whose disks can't be opened yet too.
func (s *store) known() []Export {
	all := slices.Clone(s.missing)
	for _, x := range s.exports {
		all = append(all, Export{Name: x.name, Path: x.path, ReadOnly: x.readOnly})
	}
	return all
}

// letGo ends the exports of files that have left the folder.
func (s *store) letGo() {
	s.mu.Lock()
	defer s.mu.Unlock()
	left := func(name, path string) bool {
		_, err := os.Stat(path)
		return s.followed[name] == path && errors.Is(err, fs.ErrNotExist)
	}
	s.missing = slices.DeleteFunc(s.missing, func(e Export) bool {
		gone := left(e.Name, e.Path)
		if gone {
			delete(s.followed, e.Name)
			delete(s.earlier, e.Name)
		}
		return gone
	})
	s.exports = slices.DeleteFunc(s.exports, func(x *export) bool {
		if !left(x.name, x.path) || !x.retire() {
			return false
		}
		delete(s.followed, x.name)
		s.log.Info("export removed, because its file was removed", "export", x.name)
		return true
	})
}

// retire closes an export that nobody uses.
func (x *export) retire() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	if len(x.conns) > 0 {
		return false
	}
	x.retired = true
	x.verifier.stop()
	_ = x.disk.Close()
	return true
}

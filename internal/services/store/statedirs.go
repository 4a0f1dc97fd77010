// SPDX-License-Identifier: Apache-2.0

package store

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// StateDirs returns the directories that hold the state of the exports. earlier is one in which 0.10.0 or an earlier release was
// the last to serve an export. It is empty if there is none, or if this release has served another export, because an old disk that is
// brought in must not open the store. Call it before Serve, which rewrites that state.
func (cfg Config) StateDirs() (dirs []string, earlier string) {
	exports := slices.Clone(cfg.Exports)
	if cfg.Folder != "" {
		dirs = append(dirs, cmp.Or(cfg.StateDir, cfg.Folder))
		files, _ := os.ReadDir(cfg.Folder) // Serve reports the error
		for _, f := range files {
			ext := filepath.Ext(f.Name())
			if readOnly, isDisk := folderKinds[ext]; isDisk {
				exports = append(exports, Export{Name: strings.TrimSuffix(f.Name(), ext), Path: filepath.Join(cfg.Folder, f.Name()), ReadOnly: readOnly})
			}
		}
	}
	served := false
	for _, e := range exports {
		dir := cmp.Or(cfg.StateDir, filepath.Dir(e.Path))
		if !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
		// The epoch file of a read-only export is never rewritten, so it would count for ever.
		if text, err := os.ReadFile(filepath.Join(dir, e.Name+".epoch")); err == nil && !predatesAdmission(text) {
			served = true
		} else if err == nil && !e.ReadOnly {
			earlier = dir
		}
	}
	if served {
		return dirs, ""
	}
	return dirs, earlier
}

// predatesAdmission reports whether an epoch file was last written by 0.10.0 or earlier, when a store admitted everybody by default.
// Those releases pad the number with zeros instead of spaces, and read both forms.
func predatesAdmission(epochFile []byte) bool { return strings.HasPrefix(string(epochFile), "0") }

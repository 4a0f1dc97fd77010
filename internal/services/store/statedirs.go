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
// the last to serve an export, or is empty. Call it before Serve, which rewrites that state.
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
	for _, e := range exports {
		dir := cmp.Or(cfg.StateDir, filepath.Dir(e.Path))
		if !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
		// The epoch file of a read-only export is never rewritten, so it would count for ever.
		if !e.ReadOnly && predatesAdmission(filepath.Join(dir, e.Name+".epoch")) {
			earlier = dir
		}
	}
	return dirs, earlier
}

// predatesAdmission reports whether an epoch file was last written by 0.10.0 or earlier, when a store admitted everybody by default.
// Those releases pad the number with zeros instead of spaces, and read both forms.
func predatesAdmission(epochFile string) bool {
	text, err := os.ReadFile(epochFile)
	return err == nil && strings.HasPrefix(string(text), "0")
}

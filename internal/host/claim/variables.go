// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"tandem/internal/base/atomicfile"
	"tandem/internal/machine/event"
)

// A VM's UEFI variables are in the file NAME.epoch-000000012.variables. The file of the highest epoch
// counts, so a copy that has lost its claim cannot overwrite what its successor has stored.
const variablesSuffix = ".variables"

// LoadVariables returns the flash with the VM's UEFI variables, or nil if none is stored.
func (f *Folder) LoadVariables() ([]byte, error) {
	epochs, err := f.variableEpochs()
	if err != nil || len(epochs) == 0 {
		return nil, err
	}
	return os.ReadFile(f.variablesPath(slices.Max(epochs)))
}

// SaveVariables stores the flash, unless a newer epoch has been claimed.
func (f *Folder) SaveVariables(epoch event.Epoch, flash []byte) error {
	if cur, err := f.Read(); err != nil || cur.Epoch > epoch {
		return err
	}
	if err := atomicfile.Write(f.variablesPath(epoch), 0o640, flash); err != nil {
		return err
	}
	epochs, err := f.variableEpochs()
	for _, e := range epochs {
		if e >= epoch {
			continue
		}
		if err := os.Remove(f.variablesPath(e)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return err
}

func (f *Folder) variablesPath(e event.Epoch) string {
	return filepath.Join(f.dir, f.name(e)+variablesSuffix)
}

func (f *Folder) variableEpochs() (epochs []event.Epoch, err error) {
	entries, err := os.ReadDir(f.dir)
	for _, entry := range entries {
		if name, ok := strings.CutSuffix(entry.Name(), variablesSuffix); ok {
			if e, ok := f.parseName(name); ok {
				epochs = append(epochs, e)
			}
		}
	}
	return epochs, err
}

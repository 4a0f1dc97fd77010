// SPDX-License-Identifier: Apache-2.0

package bootfiles

import (
	"io"

	"tandem/internal/base/sandbox"
	"tandem/internal/machine"
	"tandem/internal/machine/core"
	"tandem/internal/machine/loader"
)

// bootFiles may come from a guest's disk, so the daemon has them parsed in a sandbox.
type bootFiles struct {
	Firmware, Kernel, Initrd []byte `json:"-"`
	Memory                   uint64
}

// Files implements sandbox.WithFiles.
func (b *bootFiles) Files() []*[]byte { return []*[]byte{&b.Firmware, &b.Kernel, &b.Initrd} }

var findArch = sandbox.Define("kernel", func(b bootFiles, _ []*io.SectionReader) (core.Arch, error) {
	arch, _, _ := loader.Linux(machine.MaxRAM, b.Kernel, nil)
	return arch, nil
})

// tryLoading says why the memory is too small, or nothing. It fails if the files can't be loaded into any memory.
var tryLoading = sandbox.Define("load", func(b bootFiles, _ []*io.SectionReader) (string, error) {
	if err := b.load(b.Memory); err != nil {
		return err.Error(), b.load(machine.MaxRAM)
	}
	return "", nil
})

func (b *bootFiles) load(ram uint64) (err error) {
	if b.Firmware != nil {
		_, err = loader.Firmware(ram, b.Firmware, b.Kernel, b.Initrd)
	} else {
		_, _, err = loader.Linux(ram, b.Kernel, b.Initrd)
	}
	return err
}

// SPDX-License-Identifier: Apache-2.0

package boot

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// kernelWord begins the word of a VM's --append that chooses another kernel than its boot loader does. It stands in
// for the boot menu, which a direct boot does not have. A version follows, or "previous" for the second newest.
const kernelWord = "tandem.kernel="

// ChooseKernel replaces the entry's kernel and initrd with others from /boot, if a command line asks for that.
func (e *Entry) ChooseKernel(args string) error {
	for _, word := range strings.Fields(args) {
		if version, ok := strings.CutPrefix(word, kernelWord); ok {
			if err := e.useKernel(version); err != nil {
				return fmt.Errorf("%s: %w", word, err)
			}
			e.From = word
		}
	}
	return nil
}

func (e *Entry) useKernel(version string) (err error) {
	var versions []string
	if e.Root != nil {
		names, _ := e.Root.ReadDir("/boot")
		for _, name := range names[:min(len(names), maxEntries)] {
			if v, ok := strings.CutPrefix(name, "vmlinuz-"); ok {
				versions = append(versions, v)
			}
		}
	}
	if len(versions) == 0 {
		return errors.New("the root file system has no kernel in /boot: remove this word from --append")
	}
	slices.SortFunc(versions, rpmOrder.compare)
	if version == "previous" { // or the only one, once the bad kernel has been removed
		version = versions[max(len(versions)-2, 0)]
	}
	if !slices.Contains(versions, version) {
		return fmt.Errorf("the guest has no such kernel: choose previous, or one of %.500q", strings.Join(versions, " "))
	}
	if e.Kernel, err = e.Root.ReadFile("/boot/vmlinuz-"+version, maxKernel); err == nil {
		e.Initrd, err = e.Root.ReadFile("/boot/initrd.img-"+version, maxInitrd)
	}
	return err
}

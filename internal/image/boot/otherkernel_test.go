// SPDX-License-Identifier: Apache-2.0

package boot

import "testing"

// A word of the command line chooses an installed kernel together with its initrd, and nothing else on the disk.
func TestChooseKernel(t *testing.T) {
	root := files{}
	for _, v := range []string{"6.12.9", "6.12.99", "6.12.100"} {
		root["/boot/vmlinuz-"+v], root["/boot/initrd.img-"+v] = v, v
	}
	for args, want := range map[string]string{"quiet": "default", "ro tandem.kernel=previous": "6.12.99", "tandem.kernel=6.12.9": "6.12.9", "tandem.kernel=/../x": ""} {
		e := &Entry{Kernel: []byte("default"), Initrd: []byte("default"), Root: &Root{v: &volume{fileSystem: root}, from: "/"}}
		if err := e.ChooseKernel(args); (err != nil) != (want == "") || err == nil && (string(e.Kernel) != want || string(e.Initrd) != want) {
			t.Errorf("%s: kernel %s, initrd %s: %v", args, e.Kernel, e.Initrd, err)
		}
	}
}

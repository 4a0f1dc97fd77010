// SPDX-License-Identifier: Apache-2.0

package guestfiles_test

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	gt "tandem/internal/image/guestfiles/guestfilestest"
)

// GNU tar and bsdtar unpack random trees exactly, wherever their holes begin and end.
func TestRandomTars(t *testing.T) {
	disk, dir := gt.Mounted(t, "mkfs.ext4", "rw")
	gt.Check(t, os.Mkdir(dir+"/all", 0o755))
	for seed := range uint64(12) {
		gt.RandomTree(t, fmt.Sprint(dir, "/all/", seed), seed)
	}
	gt.Shell(t, dir, "sync -f .")
	c, err := gt.Open(t, "", disk).WithExactHoles(t)
	gt.Check(t, err)
	var packed bytes.Buffer
	gt.Check(t, c.WriteTar(find(t, c, "/all"), &packed, true, strict(t)))
	gt.Check(t, os.WriteFile(dir+"/all.tar", packed.Bytes(), 0o600))
	want := gt.Manifest(t, dir+"/all")
	if members := countMembers(t, &packed); members != len(want) {
		t.Errorf("archive/tar finds %d of %d files", members, len(want))
	}
	for _, command := range []string{"tar --acls --xattrs --xattrs-include='*'", "bsdtar"} {
		program := strings.Fields(command)[0]
		t.Run(program, func(t *testing.T) {
			if _, err := exec.LookPath(program); err != nil {
				t.Skip("this needs " + program)
			}
			gt.Shell(t, dir, fmt.Sprintf("mkdir %s; LC_ALL=C.UTF-8 %s -xpf all.tar -C %[1]s", program, command))
			if diff := cmp.Diff(want, gt.Manifest(t, dir+"/"+program+"/all")); diff != "" {
				t.Error(diff)
			}
		})
	}
}

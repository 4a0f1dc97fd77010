// SPDX-License-Identifier: Apache-2.0

package guestmount

import (
	"context"
	"errors"
	"os"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	gt "tandem/internal/image/guestfiles/guestfilestest"
)

// The mount shows what Linux shows for the same disk, changes nothing, opens no device, and ends while it is in use.
func TestMount(t *testing.T) {
	disk, dir := gt.Mounted(t, "mkfs.ext4", "rw")
	gt.Fill(t, dir)
	files, point := gt.Open(t, "", disk), t.TempDir()
	top, err := files.Find("/")
	gt.Check(t, err)
	m, err := New(files, top, point, func(text string) { t.Error(text) })
	if err != nil {
		t.Skipf("this needs FUSE: %v", err)
	}
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- m.Wait(ctx) }()
	defer stop()
	if diff := cmp.Diff(gt.Manifest(t, dir+"/all"), gt.Manifest(t, point+"/all")); diff != "" {
		t.Error(diff)
	}
	_, device := os.Open(point + "/all/null")
	if written := os.WriteFile(point+"/all/small", nil, 0); !errors.Is(written, syscall.EROFS) || !errors.Is(device, syscall.EACCES) {
		t.Errorf("a write: %v; a device: %v", written, device)
	}
	inUse, err := os.Open(point + "/all")
	gt.Check(t, err)
	defer inUse.Close()
	stop()
	gt.Check(t, <-ended)
	if left, err := os.ReadDir(point); err != nil || len(left) > 0 {
		t.Errorf("the directory still has %v: %v", left, err)
	}
}

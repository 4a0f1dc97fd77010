// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/nbd"
	"tandem/internal/host/volume"
	"tandem/internal/machine/event"
	"tandem/internal/services/store"
)

// The clone of a VM that is off is refused if another VM writes to a disk that they share.
func TestSharedDiskChangesDuringClone(t *testing.T) {
	b, dir := newBed(t), t.TempDir()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	b.Must(err)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() { _ = store.Serve(ctx, ln, store.Config{Folder: dir}); close(ended) }()
	defer func() { stop(); <-ended }()
	shared := "nbd://" + ln.Addr().String() + "/shared"
	b.Must(nbd.Make(ctx, shared, 1<<20))
	b.change(func(v *registry.VM) {
		v.Spec.Disks = volume.ParseAll([]client.Disk{client.Disk(shared + ",writers=many")})
	})

	clone := Job{Of: "db", Slots: []int{0}}
	b.Finish(client.TaskClone, b.create("whole", clone))
	b.Refused(b.Run(client.TaskClone, b.create("torn", clone), func(_, point string) {
		if point == "after-copy" {
			d, err := nbd.Dial(ctx, shared, 1, func() {})
			b.Must(err)
			defer d.Close()
			d.Submit(event.DiskRequest{ID: 1, Op: event.DiskWrite, Length: 512, Data: bytes.Repeat([]byte{1}, 512)})
			recordstest.Eventually(t, "the write is done", func() bool { _, done := d.Poll(); return done })
		}
	}).Err(), "changed while it was copied")
}

// A new VM is refused if another program writes to its image's disk meanwhile.
func TestImageChangesDuringCreate(t *testing.T) {
	b, dir := newBed(t), t.TempDir()
	write := func(name string, content []byte) { b.Must(os.WriteFile(filepath.Join(dir, name), content, 0o600)) }
	write("image.json", fmt.Appendf(nil, `{"format": 1, "architecture": "riscv64", "disk_size": %d, "sha256": {"kernel": "%x"}}`, 1<<20, sha256.Sum256(nil)))
	write("kernel", nil)
	write("disk.raw", make([]byte, 1<<20))

	from := Job{Image: dir, Slots: []int{0}}
	b.Finish(client.TaskCreate, b.create("whole", from))
	b.Refused(b.Run(client.TaskCreate, b.create("torn", from), func(_, point string) {
		if point == "after-copy" {
			write("disk.raw", bytes.Repeat([]byte{1}, 1<<20))
		}
	}).Err(), "changed while it was copied")
}

// SPDX-License-Identifier: Apache-2.0

package debian

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"tandem/internal/image"
	"tandem/internal/image/ext4"
)

// Site is a finished server, to which an Addon adds its files.
type Site struct {
	*Rootfs
	Temp string // a private directory beside the disk, which is removed after the build

	opt  *Options
	boot *bootFiles
}

// writeAddon releases the cache first, because an addon may copy for hours, or wait for the user.
func (b *Builder) writeAddon(r *Rootfs, tmp string) error {
	if b.Opt.Addon == nil || b.Opt.Addon.Write == nil {
		return nil
	}
	boot, err := b.Boot()
	if err = cmp.Or(err, b.unlock()); err != nil {
		return err
	}
	return b.Opt.Addon.Write(&Site{r, tmp, b.Opt, boot})
}

// RehearsalScript is what Rehearse runs.
const RehearsalScript = "/.rehearsal/run"

const rehearsalInit = `#!/bin/busybox sh
export PATH=/usr/sbin:/usr/bin HOME=/root
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t tmpfs run /run
ip link set lo up
/usr/bin/timeout --verbose 3600 ` + RehearsalScript + ` </dev/null >/.rehearsal/output 2>&1
echo $? >/.rehearsal/status
sync
/bin/busybox poweroff -f
`

// RehearsalError is the output of a RehearsalScript that has failed.
type RehearsalError string

func (e RehearsalError) Error() string { return string(e) }

// Rehearse runs a script in a temporary VM without a network, on a copy of the disk as it is now. prepare writes the script to that copy.
// The result is what the script has printed.
func (s *Site) Rehearse(ctx context.Context, prepare func(*Rootfs) error) ([]byte, error) {
	scratch, err := os.CreateTemp(s.Temp, "rehearsal")
	if err != nil {
		return nil, err
	}
	defer scratch.Close()
	defer os.Remove(scratch.Name())
	fork, disk := s.Fs.Fork(scratch)
	r := &Rootfs{Fs: fork, Time: s.Time}
	r.File("/.rehearsal/init", 0o755, rehearsalInit)
	r.do(prepare(r))
	busybox, err := r.close(r.Err)
	var initrd bytes.Buffer
	if err = cmp.Or(err, WriteInitrd(&initrd, busybox, s.boot.Modules)); err != nil {
		return nil, err
	}
	console := &scriptLog{opt: s.opt, task: image.Quiet{}}
	_, err = s.opt.Machine(ctx, Job{Arch: s.opt.Arch, Kernel: s.boot.Kernel, Initrd: initrd.Bytes(), Disk: disk, Size: s.opt.Size, Date: s.Time, Console: console,
		CPUs: s.opt.Addon.Hardware.CPUs, Append: "root=/dev/vda rw console=ttyS0 quiet " + image.NoCipherTests + " init=/.rehearsal/init"})
	if err != nil {
		return nil, cmp.Or(ctx.Err(), fmt.Errorf("%w, after %q", err, strings.Join(console.last, " / ")))
	}
	return rehearsalOutcome(disk, s.opt.Size)
}

func rehearsalOutcome(disk io.ReaderAt, size int64) ([]byte, error) {
	fs, err := ext4.OpenReader(disk, size)
	if err == nil {
		fs, err = fs.Replayed()
	}
	if err != nil {
		return nil, err
	}
	status, err := fs.ReadFile("/.rehearsal/status", 16)
	if err != nil {
		return nil, errors.New("the guest stopped before it had finished")
	}
	output, err := fs.ReadFile("/.rehearsal/output", 64<<20)
	if err == nil && string(status) != "0\n" {
		return nil, RehearsalError(output)
	}
	return output, err
}

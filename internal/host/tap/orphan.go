// SPDX-License-Identifier: Apache-2.0

package tap

import (
	"golang.org/x/sys/unix"

	"tandem/internal/core/vswitch"
	"tandem/internal/machine/event"
)

// FD returns the device's descriptor. While another process has a duplicate, the device outlives this one.
func (t *Tap) FD() int { return t.fd }

// Orphan is the tap of a process that has died. It can only be read.
type Orphan struct{ t Tap }

// Adopt returns the Orphan of a descriptor, or nil if that is not a tap. The caller closes the descriptor.
func Adopt(fd int) *Orphan {
	var device, clone unix.Stat_t
	if unix.Fstat(fd, &device) != nil || unix.Stat(clonePath, &clone) != nil || device.Rdev != clone.Rdev || unix.SetNonblock(fd, true) != nil {
		return nil
	}
	return &Orphan{Tap{fd: fd, buf: make([]byte, headerLen+vswitch.MaxFrame)}}
}

// Unicasts returns some of the waiting frames that no other host has received, without the tag of the card's VLAN.
func (o *Orphan) Unicasts(vlan uint16) (frames []event.Frame) {
	const mostFrames, mostBytes = 64, 256 << 10
	for reads, size := 0, 0; reads < mostFrames && size < mostBytes; reads++ {
		n, err := unix.Read(o.t.fd, o.t.buf)
		if err != nil {
			break
		}
		f, ok := o.t.parse(o.t.buf[:n])
		if ok = ok && !o.t.takeEcho(o.t.buf[:n]); ok && vlan != 0 {
			f, ok = vswitch.RemoveTag(f, vlan)
		}
		if ok && f.Data[0]&1 == 0 {
			frames, size = append(frames, f), size+n
		}
	}
	return frames
}

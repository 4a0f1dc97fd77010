// SPDX-License-Identifier: Apache-2.0

package process

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"tandem/internal/core/replica"
	"tandem/internal/core/world"
	"tandem/internal/host"
	"tandem/internal/host/bootload"
	"tandem/internal/host/site"
	"tandem/internal/host/volume"
	"tandem/internal/image"
	"tandem/internal/machine"
	"tandem/internal/machine/core"
	"tandem/internal/machine/event"
	"tandem/internal/services/filedisk"
)

// Loader finds out what a VM starts from its own disk, as firmware and a boot loader would, each
// time that it is switched on or reset.
type Loader struct {
	// Read reads a disk of some bytes.
	Read func(disk io.ReaderAt, size int64) (*Start, error)
	// Keep is a folder of this VM's where the last start that could be read is kept; none if it
	// is empty.
	Keep string
	// Disks is where the VM's replicated disks are, if a cluster manages them.
	Disks site.DiskDir

	site *site.Site // that has those disks open, or nil
}

// Start is what a disk starts.
type Start struct {
	Name           string // for people
	Kernel, Initrd []byte `json:"-"`
	Append         string
}

// Files implements sandbox.WithFiles.
func (s *Start) Files() []*[]byte { return []*[]byte{&s.Kernel, &s.Initrd} }

// Bounds of what a disk is read for: a guest may have made it to keep its host busy.
const (
	readTime  = 45 * time.Second
	readBytes = 4 << 30
	readPiece = 1 << 20
)

// choose reads what the disk at an address starts, and has a machine start it. If it can't be read
// that is the last that could be, or what the machine has.
func (l *Loader) choose(cfg *machine.Config, slot site.Slot, address string) (name string, trouble error) {
	s, err := l.read(slot, address)
	if err == nil {
		if err = s.into(cfg); err == nil {
			return s.Name, l.keep(s)
		}
	}
	name = "the kernel that it was imported with"
	if last, err := l.last(); err == nil && last.into(cfg) == nil {
		name = last.Name
	}
	return name, fmt.Errorf("the boot configuration on the VM's disk is unusable, so the VM boots %s: %w", name, err)
}

func (l *Loader) read(slot site.Slot, address string) (*Start, error) {
	ctx, cancel := context.WithTimeout(context.Background(), readTime)
	defer cancel()
	d, err := openStart(ctx, slot, l.Disks.Resolve(address))
	if err != nil {
		return nil, err
	}
	defer func() { _ = d.close() }()
	if tracked, is := l.site.Arriving(address); is {
		read := d.read
		d.ctx = context.Background() // the VM waits for its archive
		d.read = func(b []byte, at uint64) error {
			return cmp.Or(tracked.Fetch(filedisk.Span{Start: at, End: at + uint64(len(b))}), read(b, at))
		}
	}
	return l.Read(d, int64(d.size))
}

// into has a machine start it.
func (s *Start) into(cfg *machine.Config) error {
	loaded, err := bootload.Load(context.Background(), bootload.Request{Kernel: s.Kernel, Initrd: s.Initrd, RAM: cfg.RAM})
	if err == nil && loaded.Arch != core.AMD64 {
		err = errors.New("it is not a kernel for amd64: install one in the guest")
	}
	if err = cmp.Or(err, image.CheckCommandLine(image.AMD64, s.Append)); err != nil {
		return fmt.Errorf("%s: %w", s.Name, err)
	}
	cfg.Boot, cfg.Append = loaded.Boot, s.Append
	return nil
}

// startDisk is a disk that is read for what it starts.
type startDisk struct {
	ctx   context.Context
	read  func(b []byte, at uint64) error
	size  uint64
	close func() error
	left  int64 // bytes
}

// openStart opens a disk beside whoever has it.
func openStart(ctx context.Context, slot site.Slot, address string) (*startDisk, error) {
	d := &startDisk{ctx: ctx, left: readBytes}
	if v := volume.Of(address); volume.IsShared(v) {
		r, err := v.Read(ctx)
		if err != nil {
			return nil, err
		}
		d.read, d.size, d.close = r.ReadAt, r.Size(), r.Close
	} else {
		f, err := os.Open(address) // without a lock: the VM has it
		if err != nil {
			return nil, host.Why(err)
		}
		end, err := f.Seek(0, io.SeekEnd)
		if err != nil {
			return nil, errors.Join(err, f.Close())
		}
		d.size, d.close = uint64(end), f.Close
		d.read = func(b []byte, at uint64) error { _, err := f.ReadAt(b, int64(at)); return err }
	}
	return d, nil
}

// ReadAt implements io.ReaderAt.
func (d *startDisk) ReadAt(b []byte, at int64) (n int, err error) {
	if at < 0 || uint64(at) >= d.size {
		return 0, io.EOF
	}
	short := uint64(len(b)) > d.size-uint64(at)
	if short {
		b = b[:d.size-uint64(at)]
	}
	for part := range slices.Chunk(b, readPiece) {
		d.left -= int64(len(part))
		if err := d.ctx.Err(); err != nil || d.left < 0 {
			return n, cmp.Or(err, fmt.Errorf("gave up after reading %d GiB of the disk", readBytes>>30))
		}
		if err := d.read(part, uint64(at)+uint64(n)); err != nil {
			return n, err
		}
		n += len(part)
	}
	if short {
		return n, io.EOF
	}
	return n, nil
}

// bootSlot is the disk that a PC starts from, the first; ok is false if it has none.
func (v *VM) bootSlot() (slot int, ok bool) {
	for i, d := range v.Machine.Devices {
		if d.Kind == machine.DiskDevice {
			return i, v.Loader != nil
		}
	}
	return 0, false
}

// SwitchOn chooses what the machine starts, before it is made. An error is for people to know: it
// starts all the same.
func (v *VM) SwitchOn() (name string, why error) {
	i, ok := v.bootSlot()
	if !ok {
		return "", nil
	}
	return v.Loader.choose(&v.Machine, v.Slots[i], v.Slots[i].Disk)
}

// CheckCommandLine refuses a machine that would hang when it is switched on. One that runs already may go on.
func (v *VM) CheckCommandLine() error {
	return image.CheckCommandLine(image.Arch(v.Machine.Arch.String()), v.Machine.Append)
}

// restarts is how a replica learns what a machine starts that was reset; nil if its disk doesn't
// say.
func (v *VM) restarts(s *site.Site, e *Engine, wake func()) func(machine.Config) world.Pending[replica.Start] {
	i, ok := v.bootSlot()
	if !ok {
		return nil
	}
	slot := v.Slots[i]
	return func(cfg machine.Config) world.Pending[replica.Start] {
		c := make(answer, 1)
		go func() {
			start, err := v.Loader.restart(cfg, slot, cmp.Or(s.Medium(event.DeviceID(i)), slot.Disk), e)
			c <- answered{start, err}
			wake()
		}()
		return c
	}
}

// restart is what a machine starts in place of what it has; empty if that is the same.
func (l *Loader) restart(old machine.Config, slot site.Slot, address string, e *Engine) (replica.Start, error) {
	defer e.ReturnMemory()
	cfg := old
	s, err := l.read(slot, address)
	if err == nil {
		err = s.into(&cfg)
	}
	if err != nil || cfg.Append == old.Append && sameBoot(cfg.Boot, old.Boot) {
		return replica.Start{}, err
	}
	text := "the VM was reset and boots " + s.Name
	if err := l.keep(s); err != nil {
		text += "; " + err.Error()
	}
	e.keepBoot(&cfg.Boot)
	return replica.Start{Boot: &cfg.Boot, Append: cfg.Append, Text: text}, nil
}

func sameBoot(a, b machine.Boot) bool {
	return a.Entry == b.Entry && slices.EqualFunc(a.Segments, b.Segments, func(x, y machine.Segment) bool {
		return x.Addr == y.Addr && bytes.Equal(x.Data, y.Data)
	})
}

// answer is a world.Pending that a goroutine fills.
type answer chan answered

type answered struct {
	start replica.Start
	err   error
}

// Poll implements world.Pending.
func (a answer) Poll() (s replica.Start, err error, ok bool) {
	select {
	case r := <-a:
		return r.start, r.err, true
	default:
		return s, nil, false
	}
}

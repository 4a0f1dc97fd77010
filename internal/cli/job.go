// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"sync"

	"tandem/internal/host"
	"tandem/internal/host/codemem"
	"tandem/internal/host/ram"
	"tandem/internal/image/debian"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
	"tandem/internal/machine/loader"
)

const (
	jobMemory = 1 << 30   // of the guest, in bytes; it costs what is used of it
	jobLeast  = 256 << 20 // on a host that has less
	jobCode   = 64 << 20  // bytes for translated code
	jobLevels = 4         // of page tables: Sv48

	jobSpeed = 500_000_000 // steps in a second of guest time
	jobSlice = 20_000_000  // steps between two looks at the context
	jobSteps = 1 << 42     // steps of a job: hours
)

// jobTurn keeps jobs from running side by side on a host that is short of memory.
var jobTurn sync.Mutex

// runJob runs a guest for what it does to its disk: with no terminal, no network and no
// hurry to be in time with the world. It returns the guest's exit code.
//
// Guest time is a count of steps, and where the guest waits it jumps to the next timer. So
// a job takes what its instructions take, on an idle host or a busy one, and what the guest
// does follows from its inputs alone; only the entropy is real, for keys may be made of it.
func runJob(ctx context.Context, j debian.Job) (code int, err error) {
	if free, _ := host.MemInfo("MemAvailable"); free < 3*jobMemory { // if that is unknown, jobs take turns
		jobTurn.Lock()
		defer jobTurn.Unlock()
	}
	return JobMachine{Memory: jobMemory, Speed: jobSpeed}.Run(ctx, j)
}

// JobMachine is the size and the speed of a machine that runs jobs.
type JobMachine struct {
	Memory uint64 // in bytes
	Speed  uint64 // steps in a second of guest time
}

// Run is runJob on this machine.
func (jm JobMachine) Run(ctx context.Context, j debian.Job) (code int, err error) {
	size := jm.Memory
	r, err := ram.New(size)
	for ; err != nil && size > jobLeast; r, err = ram.New(size) {
		size /= 2
	}
	if err != nil {
		return 0, err
	}
	defer r.Close()
	arch, boot, err := loader.Linux(size, j.Kernel, j.Initrd)
	if err != nil {
		return 0, err
	}
	seed := make([]byte, 64)
	rand.Read(seed)
	m, err := machine.New(machine.Config{Arch: arch, Harts: max(1, j.CPUs), RAM: size, Levels: jobLevels, Wall: uint64(j.Date.UnixNano()), Seed: seed, Append: j.Append, Boot: boot,
		Devices: []machine.Device{{Kind: machine.DiskDevice, Capacity: uint64(j.Size), Serial: "job"}, {Kind: machine.RNGDevice}}}, r.Bytes())
	if err != nil {
		return 0, err
	}
	if codemem.Supported() {
		code, err := codemem.New(jobCode)
		if err != nil {
			return 0, err
		}
		defer code.Close()
		m.Translate(code.RW, code.RX())
	}
	w := jobWorld{m: m, job: j, rate: event.TicksPerSecond << event.RateShift / jm.Speed}
	return w.run(ctx)
}

// jobWorld is all that the guest meets.
type jobWorld struct {
	m    *machine.Machine
	job  debian.Job
	rate uint64 // of its clock
}

func (w *jobWorld) run(ctx context.Context) (int, error) {
	stop := event.StopClock
	for ctx.Err() == nil {
		switch stop {
		case event.StopExit:
			code, _ := w.m.Exited()
			return code, nil
		case event.StopIdle, event.StopClock:
			if err := w.tell(stop == event.StopIdle); err != nil {
				return 0, err
			}
		}
		if w.m.Step() > jobSteps {
			return 0, errors.New("the guest did not finish within its limit of instructions")
		}
		stop = w.m.Run(w.m.Step() + jobSlice)
		for _, o := range w.m.Outputs() {
			if err := w.serve(o.Body); err != nil {
				return 0, err
			}
		}
	}
	return 0, ctx.Err()
}

// tell gives the guest the time: that of its next timer if it waits.
func (w *jobWorld) tell(idle bool) error {
	base := w.m.Time()
	if idle {
		due, ok := w.m.NextTimer()
		if !ok {
			return errors.New("the guest is idle and will never finish")
		}
		base = max(base, due)
	}
	return w.m.Apply(event.Clock{Base: base, Rate: w.rate, Limit: w.m.Step() + jobSlice})
}

// serve does at once what the guest asks for.
func (w *jobWorld) serve(o event.OutputBody) error {
	switch o := o.(type) {
	case event.ConsoleOut:
		_, err := w.job.Console.Write(o.Data)
		return err
	case event.EntropyRequest:
		b := make([]byte, o.Length)
		rand.Read(b)
		return w.m.Apply(event.Entropy{Device: o.Device, ID: o.ID, Data: b})
	case event.DiskRequest:
		data, err := w.transfer(o)
		if err != nil {
			return fmt.Errorf("the job's disk: %w", err)
		}
		return w.m.Apply(event.DiskDone{Device: o.Device, ID: o.ID, Data: data})
	}
	return nil
}

// transfer does a disk request. Nobody needs the disk after a crash, so a flush is none.
func (w *jobWorld) transfer(q event.DiskRequest) (read []byte, err error) {
	at := int64(q.Offset)
	switch q.Op {
	case event.DiskRead:
		read = make([]byte, q.Length)
		if _, err = w.job.Disk.ReadAt(read, at); errors.Is(err, io.EOF) {
			err = nil
		}
	case event.DiskWrite:
		_, err = w.job.Disk.WriteAt(q.Data, at)
	case event.DiskWriteZeroes:
		zeros := make([]byte, min(q.Length, 1<<20))
		for left := q.Length; left > 0 && err == nil; left -= min(left, uint64(len(zeros))) {
			_, err = w.job.Disk.WriteAt(zeros[:min(left, uint64(len(zeros)))], at+int64(q.Length-left))
		}
	}
	return read, err
}

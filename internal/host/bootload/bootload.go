// SPDX-License-Identifier: Apache-2.0

// Package bootload runs package loader in a sandbox, because a kernel may come from a guest's disk.
package bootload

import (
	"context"
	"errors"
	"io"

	"tandem/internal/base/sandbox"
	"tandem/internal/machine/core"
	"tandem/internal/machine/loader"
)

// Request is what a machine shall boot: Linux, or RISC-V firmware with an optional kernel.
type Request struct {
	Firmware, Kernel, Initrd []byte `json:"-"`
	RAM                      uint64
	// PreferBuiltIn lets the initrd of a unified kernel image replace Initrd.
	PreferBuiltIn bool
}

// Result is a Request as it lies in memory. Arch and KernelFailed are valid after an error too.
type Result struct {
	Arch         core.Arch
	Boot         core.Boot
	Args         string // that are built into a unified kernel image
	KernelFailed bool   // an error is about the kernel, and not about the firmware
}

// Load places the files.
func Load(ctx context.Context, r Request) (Result, error) {
	out, err := load.Run(ctx, input{r, len(r.Initrd)})
	for _, s := range out.Segments {
		if s.IsInitrd {
			s.Data = r.Initrd
		}
		out.Boot.Segments = append(out.Boot.Segments, core.Segment{Addr: s.Addr, Data: s.Data})
	}
	return out.Result, err
}

// input leaves out the initrd's bytes, which are many and which nothing parses.
type input struct {
	Request
	InitrdSize int
}

// Files implements sandbox.WithFiles.
func (in *input) Files() []*[]byte { return []*[]byte{&in.Firmware, &in.Kernel} }

// output has the segments beside the result, because they are too large for JSON.
type output struct {
	Result
	Segments []segment
}

type segment struct {
	Addr     uint64
	Data     []byte `json:"-"`
	IsInitrd bool   // it stands for the request's
}

// Files implements sandbox.WithFiles.
func (out *output) Files() (files []*[]byte) {
	for i := range out.Segments {
		files = append(files, &out.Segments[i].Data)
	}
	return files
}

var load = sandbox.Define("load", func(in input, _ []*io.SectionReader) (out output, err error) {
	args, initrd := loader.BuiltIn(in.Kernel)
	given := in.InitrdSize > 0 && (len(initrd) == 0 || !in.PreferBuiltIn)
	if given {
		initrd = make([]byte, in.InitrdSize)
	}
	if out.Args = args; in.Firmware != nil {
		out.Boot, err = loader.Firmware(in.RAM, in.Firmware, in.Kernel, initrd)
		out.KernelFailed = errors.As(err, new(loader.NextError))
	} else {
		out.Arch, out.Boot, err = loader.Linux(in.RAM, in.Kernel, initrd)
		out.KernelFailed = err != nil
	}
	for _, s := range out.Boot.Segments {
		if given && len(s.Data) > 0 && &s.Data[0] == &initrd[0] {
			out.Segments = append(out.Segments, segment{Addr: s.Addr, IsInitrd: true})
		} else {
			out.Segments = append(out.Segments, segment{Addr: s.Addr, Data: s.Data})
		}
	}
	out.Boot.Segments = nil
	return out, err
})

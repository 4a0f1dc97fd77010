// SPDX-License-Identifier: Apache-2.0

package pc

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"slices"
	"strings"

	"tandem/internal/base/unpack"
	"tandem/internal/machine/core"
	"tandem/internal/machine/x86/pc/layout"
)

// A PC's kernel is packed, behind a program that unpacks it, moves it and starts it. That took a sixth of a boot,
// so the board does it before the first step:
//
//	the kernel's file    program │ payload
//	                                  ▼ package unpack
//	vmlinux (vmlinux.go)         header │ segments ─► memory │ where the kernel has addresses of its own
//
// A kernel whose format it doesn't know unpacks itself, as in older machines. A guest may bring its own kernel, so
// all of this is hostile. The facts are in Linux's Documentation/arch/x86/boot.rst and arch/x86/boot/compressed.

const (
	largePage   = 2 << 20
	kernelSpace = 1 << 30               // for a kernel, in its own addresses
	kernelBase  = 0xffff_ffff_8000_0000 // where that begins
)

// errPacked is why the board leaves a kernel as it is.
var errPacked = errors.New("the kernel must unpack itself")

// packed is a kernel as its header describes it.
type packed struct {
	payload   []byte
	size      uint64 // of what is in it
	preferred uint64 // the address that it is linked for
	need      uint64 // how much memory it takes there
	align     uint64
	moves     bool // it may lie elsewhere
}

// findPacked finds the kernel in what lies in memory at power-on.
func findPacked(boot *core.Boot) (k packed, err error) {
	var p, kernel []byte
	for _, s := range boot.Segments {
		switch {
		case s.Addr == layout.BootParams:
			p = s.Data
		case holds(s, boot.Entry):
			kernel = s.Data
		}
	}
	if len(p) < paramsInitSize+4 {
		return k, errPacked
	}
	le := binary.LittleEndian
	from, n := uint64(le.Uint32(p[paramsPayload:])), uint64(le.Uint32(p[paramsPayloadSz:]))
	if n < sizeLen || from+n > uint64(len(kernel)) {
		return k, errPacked
	}
	k = packed{payload: kernel[from : from+n], preferred: le.Uint64(p[paramsPreferred:]), need: uint64(le.Uint32(p[paramsInitSize:])),
		align: uint64(le.Uint32(p[paramsAlignment:])), moves: p[paramsRelocatable] != 0}
	k.size = uint64(le.Uint32(k.payload[n-sizeLen:]))
	if k.align < largePage || k.align&(k.align-1) != 0 || k.preferred&(k.align-1) != 0 || k.preferred < layout.HighMemory+largePage ||
		k.preferred > kernelSpace || k.preferred+k.need > kernelSpace || k.size > k.need {
		return k, errPacked
	}
	return k, nil
}

func holds(s core.Segment, addr uint64) bool {
	return s.Addr <= addr && addr-s.Addr < uint64(len(s.Data))
}

// sizeLen is the length of the size at the end of a payload.
const sizeLen = 4

// stream returns the format and the compressed data of the payload. The format is None if the kernel
// must unpack itself. A guest can see which formats the board unpacks, so a new one needs a new machine version.
func (k *packed) stream() (unpack.Format, []byte) {
	switch format := unpack.Detect(k.payload); format {
	case unpack.Gzip:
		return format, k.payload // the size is gzip's own last field
	case unpack.Zstd, unpack.LZ4Legacy:
		return format, k.payload[:len(k.payload)-sizeLen]
	default:
		return unpack.None, nil
	}
}

// started is a kernel that lies in memory.
type started struct {
	entry    uint64
	unpacked bool
	moved    bool // to addresses of its own that were chosen by chance
}

// load puts into memory what the system starts from.
func (b *Board) load() started {
	boot := b.cfg.Boot
	s, err := b.unpack()
	if err != nil {
		s = started{entry: boot.Entry}
	}
	for _, g := range boot.Segments {
		if !s.unpacked || !holds(g, boot.Entry) {
			b.ram.Write(g.Addr, g.Data)
		}
	}
	return s
}

// unpack puts the kernel there as it is to run. Where it fails, it does on all hosts, and leaves zeros.
func (b *Board) unpack() (s started, err error) {
	if b.cfg.PackedKernel {
		return s, errPacked
	}
	k, err := findPacked(b.cfg.Boot)
	if err != nil {
		return s, err
	}
	format, data := k.stream()
	p, err := b.choosePlace(&k)
	if format == unpack.None || err != nil {
		return s, errPacked
	}
	// The first segment lies 2 MiB behind the beginning of the file, and so gets to its place at once.
	room := b.ram.Room(p.at-largePage, largePage+k.need)
	defer func() {
		if err != nil {
			clear(room)
		}
	}()
	file := room[:k.size]
	if err := format.Fill(file, data); err != nil {
		return s, err
	}
	v, err := readVmlinux(file, &k)
	if err != nil {
		return s, err
	}
	v.load(room)
	if p.chance {
		if s.moved, err = v.move(room[largePage:], k.preferred, p.up); err != nil {
			return s, err
		}
	}
	s.entry, s.unpacked = p.at+v.entry, true
	return s, nil
}

// place is where a kernel lies.
type place struct {
	at     uint64 // in memory
	up     uint64 // among its own addresses, from those that it is linked for
	chance bool
}

// choosePlace chooses by chance, as the kernel would itself.
func (b *Board) choosePlace(k *packed) (p place, err error) {
	top := min(b.ram.Size(), lowRAM)
	if start := b.cfg.Boot.InitrdStart; start != 0 {
		top = min(top, start)
	}
	if k.preferred+k.need > top {
		return p, errPacked
	}
	p.at = k.preferred
	seed, _ := b.seeds()
	if !k.moves || len(seed) == 0 || b.told("nokaslr") {
		return p, nil
	}
	// Who knows a place does not know the one after the next reset.
	chance := sha256.Sum256(binary.LittleEndian.AppendUint64(slices.Clone(seed), uint64(b.m.Now())))
	some := func(random []byte, top uint64) uint64 {
		return binary.LittleEndian.Uint64(random) % ((top-k.need-k.preferred)/k.align + 1) * k.align
	}
	if !b.told("mem=") && !b.told("memmap=") { // not all memory may be there
		p.at += some(chance[:], top)
	}
	p.up, p.chance = some(chance[8:], kernelSpace), true
	return p, nil
}

// told reports whether the command line has a word that begins so.
func (b *Board) told(word string) bool {
	return slices.ContainsFunc(strings.Fields(*b.cfg.Append), func(w string) bool { return strings.HasPrefix(w, word) })
}

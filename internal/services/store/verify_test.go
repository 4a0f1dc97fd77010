// SPDX-License-Identifier: Apache-2.0

package store

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"tandem/internal/host/nbd"
	"tandem/internal/services/filedisk"
	"tandem/internal/services/store/wire"
)

func succeed(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// scribble writes to a file as another program does.
func scribble(t *testing.T, path string, off int64, data ...byte) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_SYNC, 0)
	succeed(t, err)
	_, err = f.WriteAt(data, off)
	succeed(t, errors.Join(err, f.Close()))
}

// rot changes a byte as a failing drive does, without a new time of modification.
func rot(t *testing.T, path string, off int64) {
	info, err := os.Stat(path)
	succeed(t, err)
	scribble(t, path, off, 99)
	succeed(t, os.Chtimes(path, time.Time{}, info.ModTime()))
}

func (c *client) put(off uint64, data []byte) {
	c.t.Helper()
	if code, _ := c.do(wire.Request{Command: wire.CmdWrite, Offset: off, Length: uint32(len(data))}, data, 0); code != 0 {
		c.t.Fatalf("a write at %d: error %d", off, code)
	}
}

func (c *client) canRead(off uint64, n int) bool {
	c.t.Helper()
	code, _ := c.do(wire.Request{Command: wire.CmdRead, Offset: off, Length: uint32(n)}, nil, n)
	return code == 0
}

// await waits for a state of the only export.
func (s *server) await(t *testing.T, q wire.Verify, is func(wire.Verified) bool) wire.Verified {
	t.Helper()
	for end := time.Now().Add(time.Minute); ; q = (wire.Verify{}) {
		v, err := nbd.Verify(t.Context(), "nbd://"+s.addr+"/disk", q)
		if succeed(t, err); is(v) {
			return v
		}
		if time.Now().After(end) {
			t.Fatalf("the export stays %+v", v)
		}
		time.Sleep(5 * time.Millisecond)
	}
}

func (s *server) verifyNow(t *testing.T) wire.Verified {
	t.Helper()
	return s.await(t, wire.Verify{Begin: true, Rate: 1 << 40}, func(v wire.Verified) bool { return !v.Running })
}

var ones = bytes.Repeat([]byte{1}, 4096)

// No client gets a damaged byte: not with a read that is not aligned, not through a frozen view, and not by writing beside it. The
// store names the damage, also after a restart, until it is overwritten.
func TestDamageIsNeverServed(t *testing.T) {
	path := newDisk(t)
	s := serveDisk(t, path)
	c := entered(t, s.addr, "disk")
	c.put(1<<20, ones)
	rot(t, path, 1<<20+600)
	if code, _ := c.do(wire.Request{Command: wire.CmdFreeze, Offset: 5}, nil, 0); code != 0 {
		t.Fatalf("freeze: error %d", code)
	}
	frozen := entered(t, s.addr, "disk@frozen.5")
	beside, _ := c.do(wire.Request{Command: wire.CmdWrite, Offset: 1<<20 + 700, Length: 1}, []byte{1}, 0)
	if c.canRead(1<<20, 4096) || c.canRead(1<<20+599, 3) || frozen.canRead(1<<20, 4096) || beside == 0 || !c.canRead(1<<20, 512) {
		t.Fatal("damaged data was served, or sound data was not")
	}
	s.await(t, wire.Verify{}, func(v wire.Verified) bool { return v.Damaged == 1 && v.FirstByte == 1<<20+512 })
	s.stop()
	s = serveDisk(t, path)
	if found, err := nbd.Probe(t.Context(), "nbd://"+s.addr, nil); err != nil || len(found.Damaged) != 1 {
		t.Fatalf("after a restart the store reports %+v, %v", found, err)
	}
	entered(t, s.addr, "disk").put(1<<20, ones)
	s.await(t, wire.Verify{}, func(v wire.Verified) bool { return v.Damaged == 0 })
}

// A disk that an earlier release has served gets checksums, and is verified by itself when that is due.
func TestOldDiskIsSealedAndVerified(t *testing.T) {
	path := newDisk(t)
	scribble(t, path, 3<<20, ones...)
	s := serveDisk(t, path)
	v := s.exports[0].verifier
	s.await(t, wire.Verify{}, func(wire.Verified) bool { r, _ := v.plan(time.Now()); return !r.Ended.IsZero() })
	s.stop()
	rot(t, path, 3<<20)
	succeed(t, os.WriteFile(v.path, []byte(`{"ended":"2001-01-01T00:00:00Z"}`), 0o600))
	serveDisk(t, path).await(t, wire.Verify{}, func(v wire.Verified) bool { return v.Damaged == 1 })
}

// crash stops a store, and leaves the files of its checksums as they were before.
func (s *server) crash(t *testing.T) {
	base, kept := s.exports[0].checksBase(), map[string][]byte{}
	for _, suffix := range []string{filedisk.IntentsSuffix, filedisk.SumsSuffix} {
		b, err := os.ReadFile(base + suffix)
		succeed(t, err)
		kept[suffix] = b
	}
	s.stop()
	for suffix, b := range kept {
		succeed(t, os.WriteFile(base+suffix, b, 0o600))
	}
}

// What another program has written is no damage, whenever it did so. Nor is a write that a crash has separated from its checksum.
// Damage elsewhere is still found after that crash.
func TestOnlyDamageIsDamage(t *testing.T) {
	const old, recent = 1 << 20, 5 << 20
	later := func(t *testing.T, path string) {
		scribble(t, path, old, 7)
		succeed(t, os.Chtimes(path, time.Time{}, time.Now().Add(time.Second))) // a test is faster than any operator
	}
	for name, c := range map[string]struct {
		happen  func(t *testing.T, s *server, path string) (stopped bool)
		damaged bool
	}{
		"written while the store is off":  {func(t *testing.T, s *server, path string) bool { s.stop(); later(t, path); return true }, false},
		"written while the store runs":    {func(t *testing.T, _ *server, path string) bool { later(t, path); return false }, false},
		"written before the store's stop": {func(t *testing.T, s *server, path string) bool { later(t, path); s.stop(); return true }, false},
		"written after a crash":           {func(t *testing.T, s *server, path string) bool { s.crash(t); later(t, path); return true }, false},
		"restored with its old time after a crash": {func(t *testing.T, s *server, path string) bool {
			s.crash(t)
			scribble(t, path, old, 7)
			succeed(t, os.Chtimes(path, time.Time{}, time.Now().Add(-time.Hour)))
			return true
		}, false},
		"a torn write":         {func(t *testing.T, s *server, path string) bool { s.crash(t); rot(t, path, recent); return true }, false},
		"damage after a crash": {func(t *testing.T, s *server, path string) bool { s.crash(t); rot(t, path, old); return true }, true},
	} {
		t.Run(name, func(t *testing.T) {
			path := newDisk(t)
			s := serveDisk(t, path)
			entered(t, s.addr, "disk").put(old, ones)
			s.stop()
			s = serveDisk(t, path)
			s.exports[0].verifier.stop() // so that the disk does not come to rest
			client := entered(t, s.addr, "disk")
			client.put(recent, ones)
			client.Close()
			for s.exports[0].user() != nil {
				time.Sleep(time.Millisecond)
			}
			if c.happen(t, s, path) {
				s = serveDisk(t, path)
			}
			if client = entered(t, s.addr, "disk"); client.canRead(old, 4096) == c.damaged || !client.canRead(recent, 4096) {
				t.Errorf("damaged should be %v", c.damaged)
			}
		})
	}
}

// loopDevice returns a block device, its file, and a function that makes the kernel count its writes from zero again, as a reboot does.
func loopDevice(t *testing.T) (device, backing string, reboot func()) {
	control, err := os.OpenFile("/dev/loop-control", os.O_RDWR, 0)
	if err != nil {
		t.Skip("a loop device needs root:", err)
	}
	t.Cleanup(func() { control.Close() })
	number := 1000 + os.Getpid()%100_000 // no other test takes such a high one
	device, backing = fmt.Sprint("/dev/loop", number), newDisk(t)
	attach := func() {
		succeed(t, unix.IoctlSetInt(int(control.Fd()), unix.LOOP_CTL_ADD, number))
		if err := exec.Command("losetup", device, backing).Run(); err != nil {
			t.Skip("a new loop device can't be used:", err, unix.IoctlSetInt(int(control.Fd()), unix.LOOP_CTL_REMOVE, number))
		}
	}
	detach := func() {
		succeed(t, exec.Command("losetup", "--detach", device).Run())
		for errors.Is(unix.IoctlSetInt(int(control.Fd()), unix.LOOP_CTL_REMOVE, number), unix.EBUSY) { // udev may still look at it
			time.Sleep(time.Millisecond)
		}
	}
	attach()
	t.Cleanup(detach)
	return device, backing, func() { detach(); attach() }
}

func copyTree(t *testing.T, from, to string) {
	succeed(t, exec.Command("cp", "-a", from+"/.", to).Run())
}

// A block device has checksums too, and the kernel's counters tell a program's write from damage. The checksums outlast a reboot,
// unless their files may have missed writes before it.
func TestChecksumsOfDevice(t *testing.T) {
	device, backing, reboot := loopDevice(t)
	for name, c := range map[string]struct {
		happen  func(t *testing.T, s *server, state string)
		damaged bool
	}{
		"damage":               {func(t *testing.T, s *server, _ string) { s.stop(); scribble(t, backing, 9, 7) }, true},
		"damage and a reboot":  {func(t *testing.T, s *server, _ string) { s.stop(); scribble(t, backing, 9, 7); reboot() }, true},
		"written by a program": {func(t *testing.T, s *server, _ string) { s.stop(); scribble(t, device, 9, 7) }, false},
		"served by an earlier release": {func(t *testing.T, s *server, _ string) {
			s.stop()
			succeed(t, os.Chtimes(s.exports[0].state, time.Time{}, time.Now()))
			scribble(t, device, 9, 7)
			reboot()
		}, false},
		"its state is restored": {func(t *testing.T, s *server, state string) {
			saved := t.TempDir()
			s.stop()
			copyTree(t, state, saved)
			scribble(t, device, 9, 7)
			reboot()
			copyTree(t, saved, state)
		}, false},
		"its state is rolled back to a time when the store ran": {func(t *testing.T, s *server, _ string) {
			s.exports[0].verifier.stop()
			s.exports[0].verifier.checks.Tend(time.Now())
			s.crash(t)
			scribble(t, device, 9, 7)
			reboot()
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := Config{Exports: []Export{{Name: "disk", Path: device}}, StateDir: t.TempDir(), Direct: true}
			s := start(t, cfg, nil)
			s.putAndLeave(t, 0, ones)
			c.happen(t, s, cfg.StateDir)
			if s = start(t, cfg, nil); entered(t, s.addr, "disk").canRead(0, 4096) == c.damaged {
				t.Errorf("damaged should be %v", c.damaged)
			}
		})
	}
}

func (s *server) putAndLeave(t *testing.T, off uint64, data []byte) {
	c := entered(t, s.addr, "disk")
	c.put(off, data)
	c.Close()
	for s.exports[0].user() != nil {
		time.Sleep(time.Millisecond)
	}
}

// damagedDisk returns a disk with data in the first 128 KiB of its second MiB, in which a store has found damage.
func damagedDisk(t *testing.T, damage func(path string)) (path string) {
	path = newDisk(t)
	s := serveDisk(t, path)
	s.putAndLeave(t, 1<<20, bytes.Repeat(ones, 32))
	s.stop()
	damage(path)
	s = serveDisk(t, path)
	if v := s.verifyNow(t); v.Damaged == 0 {
		t.Fatalf("the store has found nothing: %+v", v)
	}
	s.stop()
	return path
}

// Known damage outlasts the loss of all checksums, for as long as the sector keeps its bad content.
func TestKnownDamageOutlastsChecksums(t *testing.T) {
	for name, c := range map[string]struct {
		command string
		damaged bool
	}{
		"touched":           {`touch -d tomorrow "$0"`, true},
		"copied":            {`cp -a "$0" "$0.new" && mv "$0.new" "$0"`, true},
		"written beside it": {`printf x | dd of="$0" bs=1 seek=1050000 conv=notrunc`, true},
		"repaired":          {`printf '\001' | dd of="$0" bs=1 seek=1049176 conv=notrunc`, false},
	} {
		t.Run(name, func(t *testing.T) {
			path := damagedDisk(t, func(path string) { rot(t, path, 1<<20+600) })
			succeed(t, exec.Command("sh", "-c", c.command, path).Run())
			s := serveDisk(t, path)
			client := entered(t, s.addr, "disk")
			if client.canRead(1<<20+512, 512) == c.damaged || s.verifyNow(t).Damaged > 0 != c.damaged || client.canRead(1<<20+512, 512) == c.damaged {
				t.Errorf("damaged should be %v", c.damaged)
			}
			if !client.canRead(1<<20+1024, 4096) {
				t.Error("sound data can't be read")
			}
		})
	}
}

// Data that a file system has lost stays damaged although it is a hole, until a client writes there, even if it writes zeros.
func TestLostDataStaysDamaged(t *testing.T) {
	path := damagedDisk(t, func(path string) {
		succeed(t, exec.Command("sh", "-c", `touch -r "$0" "$0.time" && fallocate -p -o 1M -l 1M "$0" && touch -r "$0.time" "$0"`, path).Run())
	})
	succeed(t, os.Chtimes(path, time.Time{}, time.Now().Add(-time.Hour)))
	s := serveDisk(t, path)
	c := entered(t, s.addr, "disk")
	if v := s.verifyNow(t); v.Damaged != 256 || c.canRead(1<<20, 512) {
		t.Errorf("the hole passes as data: %+v", v)
	}
	if c.put(1<<20, make([]byte, 512)); !c.canRead(1<<20, 512) || c.canRead(1<<20+512, 512) {
		t.Error("the write has ended the wrong damage")
	}
}

// A crash that separates a write from its checksum does not make it look damaged, even right beside known damage.
func TestCrashBesideDamage(t *testing.T) {
	const at = 1<<20 + 65536
	path := damagedDisk(t, func(path string) { rot(t, path, 1<<20+600) })
	s := serveDisk(t, path)
	s.exports[0].verifier.stop() // so that the disk does not come to rest
	sums := s.exports[0].checksBase() + filedisk.SumsSuffix
	before, err := os.ReadFile(sums)
	succeed(t, err)
	s.putAndLeave(t, at, bytes.Repeat([]byte{2}, 4096))
	s.crash(t)
	succeed(t, os.WriteFile(sums, before, 0o600))
	if c := entered(t, serveDisk(t, path).addr, "disk"); !c.canRead(at, 4096) || c.canRead(1<<20, 4096) {
		t.Error("good data can't be read, or damaged data can")
	}
}

// A full state drive costs only the checksums of what is written meanwhile. The store says so, and adds them when there is room.
func TestFullStateDrive(t *testing.T) {
	path, state := newDisk(t), t.TempDir()
	if err := unix.Mount("tmpfs", state, "tmpfs", 0, "size=1m"); err != nil {
		t.Skip("a small file system needs root:", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(state, unix.MNT_DETACH) })
	s := start(t, Config{Exports: []Export{{Name: "disk", Path: path}}, StateDir: state}, nil)
	c, filler := entered(t, s.addr, "disk"), filepath.Join(state, "filler")
	c.put(1<<20, ones)
	_ = os.WriteFile(filler, make([]byte, 2<<20), 0o600) // it does not fit
	c.put(3<<20, bytes.Repeat(ones, 768))                // its checksums need more than the pages that a replaced record may free
	if rot(t, path, 1<<20); c.canRead(1<<20, 4096) || !c.canRead(5<<20, 4096) || s.verifyNow(t).Unchecked == "" {
		t.Error("damaged data is served, good data is not, or the store is silent")
	}
	succeed(t, os.Remove(filler))
	v := s.verifyNow(t)
	if rot(t, path, 5<<20); v.Unchecked != "" || c.canRead(5<<20, 4096) {
		t.Errorf("the checksums were not added: %+v", v)
	}
}

// An operator's own files beside a disk stay as they are.
func TestFilesBesideDiskStay(t *testing.T) {
	path, suffixes := newDisk(t), []string{filedisk.SumsSuffix, filedisk.IntentsSuffix, verifiedSuffix}
	for _, suffix := range suffixes {
		succeed(t, os.WriteFile(path+suffix, ones, 0o600))
	}
	s := serveDisk(t, path)
	s.verifyNow(t)
	s.stop()
	for _, suffix := range suffixes {
		if b, err := os.ReadFile(path + suffix); !bytes.Equal(b, ones) {
			t.Errorf("disk%s was changed: %v", suffix, err)
		}
	}
}

// Requests of several clients that overlap in any way leave data and checksums in step.
func TestOverlappingClients(t *testing.T) {
	s := serveDisk(t, newDisk(t))
	var all sync.WaitGroup
	for seed := range uint64(4) {
		c, random := entered(t, s.addr, "disk"), rand.New(rand.NewPCG(seed, 0))
		all.Go(func() {
			for range 500 {
				r := wire.Request{Command: []uint16{wire.CmdRead, wire.CmdWrite, wire.CmdTrim}[random.IntN(3)], Offset: 1<<20 - random.Uint64N(3000), Length: 1 + random.Uint32N(5000)}
				data, n := []byte(nil), 0
				if r.Command == wire.CmdWrite {
					data = bytes.Repeat([]byte{byte(random.Uint32())}, int(r.Length))
				} else if r.Command == wire.CmdRead {
					n = int(r.Length)
				}
				if code, _ := c.do(r, data, n); code != 0 {
					t.Errorf("%+v: error %d", r, code)
				}
			}
		})
	}
	all.Wait()
	if v := s.verifyNow(t); v.Damaged > 0 || v.Error != "" {
		t.Errorf("%+v", v)
	}
}

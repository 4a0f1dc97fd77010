// SPDX-License-Identifier: Apache-2.0

package rewind

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/klauspost/compress/zstd"

	"tandem/client"
	"tandem/internal/core/history"
	"tandem/internal/core/replay"
	"tandem/internal/core/replay/replaytest"
	"tandem/internal/host/isolated"
	"tandem/internal/host/snapshot"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
	"tandem/internal/machine/machinetest"
	"tandem/internal/machine/mem"
	"tandem/internal/services/archive"
	"tandem/internal/services/filedisk"
)

const taskVariable = "TANDEM_TEST_REPLAY"

// TestMain makes the test's program the process of a replay too.
func TestMain(m *testing.M) {
	var t Task
	if json.Unmarshal([]byte(os.Getenv(taskVariable)), &t) != nil {
		m.Run()
	} else if json.NewEncoder(os.Stdout).Encode(Replay(t, &isolated.Guest{}, restore)) == nil {
		syscall.Exit(0) // the race detector would linger for a second
	}
}

func restore(s *replay.Snapshot) (*machine.Machine, error) {
	return machine.Restore(bytes.NewReader(unpacked(must(io.ReadAll(s)))), func(size uint64) ([]byte, error) { return make([]byte, size), nil })
}

func unpacked(b []byte) []byte { return must(must(zstd.NewReader(nil)).DecodeAll(b, nil)) }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

const (
	seconds = 6 // of the guest's life, with a base after the second one
	origin  = history.Millis(1_700_000_000_000)
)

func timeOf(second int) history.Millis { return origin + 1000*history.Millis(second) }

// rig has the archive of a guest that reads and writes its disk, and knows the guest after each second.
type rig struct {
	*testing.T
	h   *archive.History
	dir string

	machines, disks [seconds + 1][]byte
	last            [seconds + 1]event.Seq
}

// newRig lets falsify change the entries on their way into the archive.
func newRig(t *testing.T, falsify func(second int, e *event.Entry)) *rig {
	r, cfg := &rig{T: t, dir: t.TempDir()}, machinetest.Config(t, 1)
	r.h = must(archive.At(archive.Place{Address: r.dir}, archive.NewKey().Text())).Of("db")
	r.check(r.h.Create(t.Context(), "offsite"))
	entries := entriesOf(must(replay.NewReader(bytes.NewReader(replaytest.Record(t, cfg, 400_000, nil)))))
	m, disk := replaytest.Power(t, cfg), make([]byte, machinetest.DiskSize)
	guest, log := replay.NewReplayer(m, 0, m.LastOutput()), history.NewLog(0, 1<<30)
	for second := 1; second <= seconds; second++ {
		for _, e := range entries[len(entries)*(second-1)/(seconds+1) : len(entries)*second/(seconds+1)] {
			for _, written := range r.apply(guest, e, disk) {
				log.Wrote(written)
			}
			if done, is := e.Input.(event.DiskDone); is && len(done.Data) > 0 {
				e.Input = event.DiskDone{Device: done.Device, ID: done.ID, FromDisk: true}
			}
			falsify(second, &e)
			log.Append(e, timeOf(second)-1)
		}
		log.CloseBy(timeOf(second))
		r.upload(log)
		var saved bytes.Buffer
		r.check(m.Save(&saved))
		if r.machines[second], r.disks[second], r.last[second] = saved.Bytes(), bytes.Clone(disk), log.Last(); second == 2 {
			r.takeBase(m, second)
		}
	}
	return r
}

func truthful(int, *event.Entry) {}

func (r *rig) check(err error) {
	if r.Helper(); err != nil {
		r.Fatal(err)
	}
}

func entriesOf(in *replay.Reader) (list []event.Entry) {
	for e, err := in.Next(); err == nil; e, err = in.Next() {
		e.GoLive = true // so that a second can end anywhere
		list = append(list, e)
	}
	return list
}

func (r *rig) apply(guest *replay.Replayer, e event.Entry, disk []byte) (written []history.Extent) {
	r.check(guest.Feed(e))
	for wait := replay.WaitBudget; wait == replay.WaitBudget; {
		wait = must(guest.Advance(^event.Step(0)))
		for _, o := range guest.Outputs() {
			if q, is := o.Body.(event.DiskRequest); is && q.Op == event.DiskWrite {
				copy(disk[q.Offset:], q.Data)
				written = append(written, history.ExtentOf(q.Device, q.Offset, q.Length))
			}
		}
	}
	return written
}

func (r *rig) upload(log *history.Log) {
	for log.Waiting() {
		k, _ := log.Next(log.Last())
		s := archive.Segment{From: k.Time, Until: k.Time, After: k.After, Last: k.Last}
		r.check(r.h.PutSegment(r.Context(), s, r.h.SealSegment(s, k.Append(nil))))
	}
}

func (r *rig) takeBase(m *machine.Machine, second int) {
	ctx, b, saving := r.Context(), r.h.NewBuilder(nil, timeOf(second)), must(m.StartSaving())
	defer saving.End()
	var parts [machine.SavedState + 1][]byte
	for piece, more := []byte(nil), true; more; {
		part := saving.Part()
		piece, more = saving.Next()
		parts[part] = append(parts[part], piece...)
	}
	for page := range slices.Chunk(parts[machine.SavedPages], 4+mem.PageSize) {
		n := uint64(binary.LittleEndian.Uint32(page))
		r.check(b.Apply(ctx, archive.MemoryImage, []archive.Change{{First: n, End: n + 1, Data: page[4:]}}))
	}
	for image, content := range map[string][]byte{archive.HeadImage: parts[machine.SavedHead], archive.StateImage: parts[machine.SavedState], archive.DiskImage(0): r.disks[second]} {
		r.check(b.Replace(ctx, image, bytes.NewReader(content)))
	}
	must(b.Commit(ctx, archive.Base{BaseName: archive.BaseName{Time: timeOf(second), Last: r.last[second]}, Seq: r.last[second], Step: m.Step()}))
}

func (r *rig) job(second int) *Job {
	return &Job{History: r.h, Moment: must(r.h.Find(r.Context(), timeOf(second), timeOf(seconds))), Dir: r.TempDir(), Progress: func(_, _ uint64) {},
		Run: func(_ context.Context, cmd *exec.Cmd, t Task) error {
			cmd.Path, cmd.Env = must(os.Executable()), []string{taskVariable + "=" + t.JSON()}
			return cmd.Run()
		}}
}

// The snapshot of a second has exactly the machine and the disk of that second, although the log lacks the data of reads.
func TestSnapshotIsExact(t *testing.T) {
	r := newRig(t, truthful)
	for _, second := range []int{2, 4, seconds} {
		j := r.job(second)
		h, _, err := j.Snapshot(t.Context())
		r.check(err)
		if !bytes.Equal(unpacked(must(os.ReadFile(filepath.Join(j.Dir, h.Files[0].Name)))), r.machines[second]) {
			t.Errorf("the machine of second %d differs", second)
		}
		if disk := must(os.ReadFile(snapshot.UnpackedDisk(j.Dir, 0))); !bytes.Equal(disk, r.disks[second]) || bytes.Equal(disk, r.disks[second-1]) {
			t.Errorf("the disk of second %d differs, or the guest has not written to it", second)
		}
	}
}

// Any range of a moment's disk can be read, and the moment of a base needs no replay for that.
func TestReadDisks(t *testing.T) {
	r := newRig(t, truthful)
	for _, second := range []int{2, 4, seconds} {
		j, want := r.job(second), r.disks[second]
		if second == 2 {
			j.Run = nil
		}
		r.check(j.ReadDisks(t.Context(), func(read DiskReader) error {
			for _, step := range []int{len(want), 12345} {
				for at := 0; at < len(want); at += step {
					part := want[at:min(at+step, len(want))]
					if got := must(read(0, uint64(at), uint64(len(part)))); !bytes.Equal(got, part) {
						t.Errorf("second %d differs in %d bytes from byte %d on", second, len(part), at)
					}
				}
			}
			return nil
		}))
	}
}

// A recording begins and ends where it should, and replays without a disk.
func TestRecording(t *testing.T) {
	r := newRig(t, truthful)
	j := r.job(3)
	must(j.Recording(t.Context(), timeOf(5)))
	in := must(replay.NewReader(bytes.NewReader(must(os.ReadFile(j.OutputFile())))))
	first, m := in.Snapshot().Seq, must(restore(in.Snapshot()))
	guest := replay.NewReplayer(m, first, m.LastOutput())
	for _, e := range entriesOf(in) {
		r.apply(guest, e, r.disks[3])
	}
	var saved bytes.Buffer
	if r.check(m.Save(&saved)); first != r.last[3] || !bytes.Equal(saved.Bytes(), r.machines[5]) {
		t.Errorf("it begins after entry %d instead of %d, or ends with another machine", first, r.last[3])
	}
}

// Damage and a divergence name a moment that can be restored. What the guest lacks is no fault of the archive.
func TestFailures(t *testing.T) {
	damaged := newRig(t, truthful)
	damaged.check(os.Truncate(must(filepath.Glob(damaged.dir + "/*/log/*/*"))[4], 50))
	diverged := newRig(t, func(second int, e *event.Entry) {
		if done, is := e.Input.(event.DiskDone); is && second == 5 {
			e.Input = event.DiskDone{Device: done.Device, ID: done.ID, Status: event.DiskOK + 1}
		}
	})
	for _, r := range []*rig{damaged, diverged} {
		var loss *archive.LossError
		_, err := r.job(seconds).Verify(t.Context())
		if !errors.As(err, &loss) || errors.Is(err, ErrDiverged) != (r == diverged) || loss.Good < timeOf(3) || loss.Good > timeOf(4) {
			t.Fatalf("%#v", err)
		}
		if result, err := r.job(int(loss.Good-origin) / 1000).Verify(t.Context()); err != nil || result.Checks == 0 {
			t.Errorf("the good moment has %d hashes: %v", result.Checks, err)
		}
	}
	if err := damaged.job(3).ServeFiles(t.Context(), client.FileView{}, nil, must(os.Open(os.DevNull))); !errors.As(err, new(GuestError)) {
		t.Errorf("a disk without a file system: %v", err)
	}
}

// A patch makes a later disk that of the moment, also if it gets most of its blocks afterwards.
func TestPatch(t *testing.T) {
	r := newRig(t, truthful)
	j, path := r.job(4), filepath.Join(t.TempDir(), "disk")
	r.disks[seconds][machinetest.DiskSize-1]++
	r.check(os.WriteFile(path, r.disks[seconds], 0o600))
	live := must(snapshot.OpenFile(path))
	defer live.Close()
	j.Similar = map[event.DeviceID]snapshot.Source{0: live}
	h, _, err := j.Patch(t.Context(), nil)
	r.check(err)
	must(j.Extend(t.Context(), must(j.Reader().Scan(t.Context(), j.Moment.Base, 0, snapshot.Bytes{Source: live}, must(snapshot.BlocksOf(live, 0)), func() {}))))

	woken := make(chan struct{}, 1000)
	disk, patch := must(filedisk.Open(path, filedisk.Options{Raw: true}, func() { woken <- struct{}{} })), must(snapshot.OpenFile(snapshot.UnpackedDisk(j.Dir, 0)))
	r.check(errors.Join(snapshot.PourBlocks(t.Context(), disk, woken, patch, must(PatchedBlocks(j.Dir)), func(uint64) {}), disk.Close(), patch.Close()))
	if !bytes.Equal(must(os.ReadFile(path)), r.disks[4]) || len(h.Disks()) > 0 {
		t.Errorf("the disk differs, or the snapshot passes for a whole one: %+v", h)
	}
}

// A path that can't be read in two bases may have had versions between them, so that stretch is searched.
func TestUnreadableProvesNothing(t *testing.T) {
	r := newRig(t, truthful)
	r.takeBase(must(machine.Restore(bytes.NewReader(r.machines[4]), func(size uint64) ([]byte, error) { return make([]byte, size), nil })), 4)
	for from, want := range map[history.Millis]int32{0: 1, timeOf(2): 2} {
		var replays atomic.Int32
		j := r.job(seconds)
		run := j.Run
		j.Run = func(ctx context.Context, cmd *exec.Cmd, t Task) error {
			if t.Goal == ForVersions {
				replays.Add(1)
			}
			return run(ctx, cmd, t)
		}
		all, cut, err := j.Versions(t.Context(), VersionsQuery{Path: "/note", From: from, Until: timeOf(seconds), Replays: 8, Parallel: 2})
		if r.check(err); len(all) != 1 || all[0].Time != cmp.Or(from, timeOf(4)) || cut != (from == 0) || replays.Load() != want {
			t.Errorf("from %d: %d replays have found %+v, and cut is %v", from, replays.Load(), all, cut)
		}
	}
}

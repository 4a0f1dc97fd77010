// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"tandem/internal/core/history"
	"tandem/internal/machine/event"
)

// flaky is a bucket that counts its requests, and fails all changes from one on, as if the writer had crashed.
type flaky struct {
	Bucket
	changesLeft, bytes, gets atomic.Int64
	dir                      string
	now                      history.Millis // of the storage
}

var errCrash = errors.New("the writer has crashed")

func (f *flaky) Put(ctx context.Context, name string, data []byte) error {
	if f.changesLeft.Add(-1) < 0 {
		return errCrash
	}
	f.bytes.Add(int64(len(data)))
	return cmp.Or(f.Bucket.Put(ctx, name, data), os.Chtimes(filepath.Join(f.dir, name), time.Time{}, TimeOf(f.now)))
}

func (f *flaky) Now(context.Context) (time.Time, error) { return TimeOf(f.now), nil }

func (f *flaky) Delete(ctx context.Context, name string) error {
	if f.changesLeft.Add(-1) < 0 {
		return errCrash
	}
	return f.Bucket.Delete(ctx, name)
}

func (f *flaky) Get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	f.gets.Add(1)
	return f.Bucket.Get(ctx, name, offset, length)
}

// rig writes the history of a disk of 2 TiB, and remembers what each base must hold.
type rig struct {
	*testing.T
	*History
	dir   string
	line  *flaky
	rng   *rand.Rand
	disk  map[uint64][]byte
	wants map[history.Millis]map[uint64][]byte
}

const diskSize = 2 << 40

func openRig(t *testing.T, dir string) *rig {
	var key Key
	for i := range key {
		key[i] = byte(i + 1)
	}
	line := &flaky{Bucket: directory{root: dir}, dir: dir}
	line.changesLeft.Store(1 << 60)
	r := &rig{t, New(line, key).Of("db"), dir, line, rand.New(rand.NewPCG(1, 2)), map[uint64][]byte{}, map[history.Millis]map[uint64][]byte{}}
	r.must(r.Create(t.Context(), "offsite"))
	return r
}

func newRig(t *testing.T) *rig { return openRig(t, t.TempDir()) }

// fork returns a rig with a copy of the archive.
func (r *rig) fork() *rig {
	dir := r.TempDir()
	r.must(os.CopyFS(dir, os.DirFS(r.dir)))
	other := openRig(r.T, dir)
	r.must(r.bucket.List(r.Context(), "", "", func(o Object) bool { return os.Chtimes(filepath.Join(dir, o.Name), time.Time{}, o.Uploaded) == nil }))
	other.disk, other.wants = maps.Clone(r.disk), maps.Clone(r.wants)
	return other
}

func (r *rig) must(err error) {
	if r.Helper(); err != nil {
		r.Fatal(err)
	}
}

// block returns a block that has some bytes which do not compress.
func (r *rig) block() []byte {
	b := make([]byte, history.BlockSize)
	for i := range 2000 {
		b[i] = byte(r.rng.Uint32())
	}
	return b
}

// write takes a base in which some blocks have changed. A negative number erases its block.
func (r *rig) write(at history.Millis, blocks ...int) error {
	ctx := r.Context()
	r.line.now = at
	parent, err := r.Newest(ctx)
	r.must(err)
	b, disk := r.NewBuilder(parent, at), maps.Clone(r.disk)
	err = b.Compact(ctx)
	for _, n := range blocks {
		c := Change{First: uint64(max(n, -n)), End: uint64(max(n, -n)) + 1}
		if delete(disk, c.First); n >= 0 {
			c.Data = r.block()
			disk[c.First] = c.Data
		}
		err = errors.Join(err, b.Apply(ctx, "disk0", []Change{c}))
	}
	if err = errors.Join(err, b.Resize(ctx, "disk0", diskSize)); err == nil {
		_, err = b.Commit(ctx, Base{BaseName: BaseName{Time: at, Run: 1, Last: event.Seq(at / 1000)}, Definition: []byte("{}")})
	}
	if err == nil {
		r.disk, r.wants[at] = disk, disk
	}
	return err
}

// log writes a segment with one entry for each second between two times.
func (r *rig) log(from, until history.Millis) {
	for t := from + 1000; t <= until; t += 1000 {
		k := history.Chunk{After: event.Seq(t/1000 - 1), Last: event.Seq(t / 1000), Time: t, Batch: []byte("entry")}
		s := Segment{From: t, Until: t, Run: 1, After: k.After, Last: k.Last}
		r.line.now = t
		r.must(r.PutSegment(r.Context(), s, r.SealSegment(s, k.Append(nil))))
	}
}

// restore reads all that a moment needs, and fails the test if that succeeds with the wrong content.
func (r *rig) restore(t history.Millis) error {
	r.Helper()
	ctx := r.Context()
	m, err := r.Find(ctx, t, t)
	if err != nil {
		return err
	}
	got, last := map[uint64][]byte{}, m.Base.Last
	img := m.Base.Images["disk0"]
	err = r.NewReader().Read(ctx, img, 0, img.Blocks(), func(n uint64, data []byte) error { got[n] = data; return nil })
	if err == nil {
		err = r.ReadLog(ctx, m.Log, func(k history.Chunk) (bool, error) {
			if k.After == last && k.Time <= m.Time {
				last = k.Last
			}
			return k.Time < m.Time, nil
		})
	}
	if err == nil && (!maps.EqualFunc(got, r.wants[m.Base.Time], bytes.Equal) || last != event.Seq(m.Time/1000)) {
		r.Fatalf("the moment %d has %d blocks and the entries up to %d, and is wrong", t, len(got), last)
	}
	return err
}

func (r *rig) times() (list []history.Millis) {
	bases, err := r.Bases(r.Context())
	r.must(err)
	for _, b := range bases {
		list = append(list, b.Time)
	}
	return list
}

func (r *rig) objects() (names []string) {
	r.must(r.bucket.List(r.Context(), r.History.dir, "", func(o Object) bool { names = append(names, r.History.dir+o.Name); return true }))
	return names
}

func upTo(n int) []int {
	list := make([]int, n)
	for i := range list {
		list[i] = i
	}
	return list
}

const start = 20_000 * day

// A base costs what has changed, whatever the size of the disk, and equal blocks are stored once.
func TestBasesAreIncremental(t *testing.T) {
	r := newRig(t)
	r.must(r.write(start, append(upTo(300), 1<<25-1)...))
	first := r.line.bytes.Swap(0)
	r.line.gets.Store(0)
	r.must(r.write(start+hour, 7, -8, 1<<24))
	if second, gets := r.line.bytes.Swap(0), r.line.gets.Load(); second > first/30 || gets > 8 {
		t.Errorf("three blocks took %d bytes and %d reads, after %d bytes for 300", second, gets, first)
	}
	r.must(errors.Join(r.restore(start), r.restore(start+hour)))
	b := r.NewBuilder(nil, start)
	r.must(b.Replace(t.Context(), StateImage, bytes.NewReader(bytes.Repeat(r.block(), 300))))
	if len(b.data) > 3000 {
		t.Errorf("300 equal blocks take %d bytes", len(b.data))
	}
	for _, name := range r.objects() {
		if b, _ := os.ReadFile(filepath.Join(r.dir, name)); bytes.Contains(b, r.disk[7][:16]) || bytes.Contains(b, []byte("disk0")) {
			t.Errorf("%s is not encrypted", name)
		}
	}
}

// history writes four days with a base at each midnight and noon, each followed by three seconds of log.
func (r *rig) history() {
	r.must(r.write(start, upTo(12)...))
	for at := start + day/2; at < start+4*day; at += day / 2 {
		r.must(r.write(at, 0, 1, 2, 3, 4, 5, 6, 7+r.rng.IntN(3)))
		r.log(at, at+3000)
	}
}

var retention = Retention{Keep: 20 * time.Hour, Daily: 4 * 24 * time.Hour}

// Whenever an upload or a pruning ends, every base that is left can be restored, and the next attempt completes the work.
func TestCrashAtAnyPoint(t *testing.T) {
	whole := newRig(t)
	whole.history()
	const now = start + 4*day + hour
	work := func(r *rig) error {
		if !slices.Contains(r.times(), now) {
			if err := r.write(now, 3, 200); err != nil {
				return err
			}
		}
		_, err := r.Prune(t.Context(), Pruning{Retention: retention}, TimeOf(now))
		return err
	}
	for changes, crashed := int64(0), true; crashed; changes++ {
		r := whole.fork()
		r.line.changesLeft.Store(changes)
		crashed = errors.Is(work(r), errCrash)
		for range 2 {
			for _, at := range append(r.times(), start+3*day+2000, start+3*day+day/2+3000) {
				r.must(r.restore(at))
			}
			r.line.changesLeft.Store(1 << 60)
			r.must(work(r))
		}
		if want := []history.Millis{start + day/2, start + day, start + 2*day, start + 3*day, start + 3*day + day/2, now}; !slices.Equal(r.times(), want) {
			t.Fatalf("after a crash at change %d, the bases are %v, want %v", changes, r.times(), want)
		}
		if err := r.restore(start + day + 1000); !errors.As(err, new(*GapError)) {
			t.Fatalf("old log was kept: %v", err)
		}
	}
}

// One block that never changes does not keep the pack of all its former neighbours.
func TestPruningFreesOldPacks(t *testing.T) {
	r := newRig(t)
	r.must(r.write(start, upTo(40)...))
	first := r.objects()
	r.must(r.write(start+hour, upTo(39)...))
	r.must(r.write(start+2*day, 0))
	r.line.now = start + 3*day
	_, err := r.Prune(t.Context(), Pruning{Retention: Retention{Keep: time.Hour}}, TimeOf(start+3*day))
	r.must(errors.Join(err, r.restore(Forever)))
	if left := r.objects(); slices.ContainsFunc(first, func(name string) bool { return slices.Contains(left, name) }) {
		t.Errorf("of %v, this is left: %v", first, left)
	}
}

// No damage to any object gives a wrong moment, and an error that names a good moment is right about it.
func TestDamage(t *testing.T) {
	whole := newRig(t)
	whole.must(whole.write(start, upTo(5)...))
	whole.log(start, start+6000)
	whole.must(whole.write(start+3000, 1))
	names := whole.objects()
	harms := map[string]func(path, other string) error{
		"deleted":   func(path, _ string) error { return os.Remove(path) },
		"cut short": func(path, _ string) error { return os.Truncate(path, 30) },
		"replaced":  func(path, other string) error { return errors.Join(os.Remove(path), os.Link(other, path)) },
		"a bit flipped": func(path, _ string) error {
			b, _ := os.ReadFile(path)
			b[len(b)/3] ^= 1
			return os.WriteFile(path, b, 0o600)
		},
	}
	for i, name := range names {
		for how, harm := range harms {
			r, noticed := whole.fork(), false
			r.must(harm(filepath.Join(r.dir, name), filepath.Join(r.dir, names[(i+1)%len(names)])))
			for at := start; at <= start+6000; at += 1000 {
				var good history.Millis
				var gap *GapError
				var loss *LossError
				var pack *PackError
				switch err := r.restore(at); {
				case err == nil:
					continue
				case errors.As(err, &gap):
					good = gap.Before
				case errors.As(err, &loss):
					good = loss.Good
				case errors.As(err, &pack):
					good = r.LatestWithout(t.Context(), 0, pack)
				case !errors.As(err, new(*DamageError)):
					t.Errorf("%s, %s: %v", name, how, err)
				}
				if noticed = true; good != 0 && (good >= at || r.restore(good) != nil) {
					t.Errorf("%s, %s: %d is not a good moment before %d", name, how, good, at)
				}
			}
			// The log stands in for the second base, and that base for the segment before it.
			if spare := strings.Contains(name, stamp(start+3000)); noticed == spare {
				t.Errorf("%s, %s: noticed: %t", name, how, noticed)
			}
		}
	}
}

func TestTimelineShowsGaps(t *testing.T) {
	r := newRig(t)
	for _, at := range []history.Millis{start, start + 2000, start + hour, start + 2*hour} {
		r.must(r.write(at, 1))
	}
	r.log(start, start+5000)
	r.log(start+6000, start+9000) // after a segment that is missing
	r.log(start+2*hour, start+2*hour+1000)
	list, err := r.Timeline(t.Context())
	if want := []Stretch{{From: start, Until: start + 5000, Bases: 2}, {From: start + hour, Until: start + hour, Bases: 1},
		{From: start + 2*hour, Until: start + 2*hour + 1000, Bases: 1}}; err != nil || !slices.Equal(list.Stretches, want) {
		t.Errorf("the stretches are %v, %v; want %v", list, err, want)
	}
	var gap *GapError
	if err := r.restore(start + 8000); !errors.As(err, &gap) || *gap != (GapError{start + 5000, start + hour}) {
		t.Errorf("a moment after the missing segment: %+v", err)
	}
}

func TestKeySpellings(t *testing.T) {
	key := NewKey()
	text := key.Text()
	var wide []byte
	for _, c := range []byte(text + "\r\n") {
		wide = append(wide, c, 0)
	}
	for _, typed := range []string{text, "\ufeff" + text + "\r\n", "\xff\xfe" + string(wide), strings.ToLower(text), "# offsite\nKEY=\"" + text + "\" # keep it\n",
		strings.ReplaceAll(text, "-", " \n"), strings.ReplaceAll(text, "-", "–"), strings.NewReplacer("O", "0", "I", "1").Replace(text), "Keep this:\n\n    " + text + "\n\nThen run"} {
		if got, err := ParseKey([]byte(typed)); err != nil || got != key {
			t.Errorf("%q: %v", typed, err)
		}
	}
	for _, typed := range []string{"", "secret", text[:len(text)-1], text[:20] + string("AB"[max(strings.IndexByte("BA", text[20]), 0)]) + text[21:]} {
		if _, err := ParseKey([]byte(typed)); err == nil {
			t.Errorf("%q was accepted", typed)
		}
	}
	r := newRig(t)
	if err := New(r.bucket, key).Create(t.Context(), "other"); !errors.Is(err, ErrWrongKey) {
		t.Errorf("an archive was created over another: %v", err)
	}
}

// A directory whose mount is missing is not filled.
func TestMissingMount(t *testing.T) {
	r := newRig(t)
	r.must(os.Remove(filepath.Join(r.dir, configName)))
	err := r.Check(t.Context())
	if left, _ := fs.ReadDir(os.DirFS(r.dir), "."); err == nil || len(left) > 0 {
		t.Errorf("it wrote %v, %v", left, err)
	}
}

func TestBadAddresses(t *testing.T) {
	for _, address := range []string{"", "vault", "s3://", "s3://id:secret@bucket/x", "s3://bucket?endpoint=ftp://host", "s3://bucket?endpoint=https://id:secret@host", "s3://bucket?colour=red", "/a\nb"} {
		if _, err := OpenBucket(Place{Address: address, Credentials: Credentials{"id", "secret"}}); err == nil || strings.Contains(err.Error(), "secret") || strings.Contains(err.Error(), "\n") {
			t.Errorf("%q: %v", address, err)
		}
	}
}

// An archive that the first release of version 1 wrote can be restored, and can be continued.
func TestVersion1(t *testing.T) {
	model := newRig(t)
	model.must(model.write(start, 0, 1, 1<<24))
	model.log(start, start+3000)
	model.must(model.write(start+2000, 1, -(1 << 24)))
	model.dir = filepath.Join("testdata", "version1")
	r := model.fork()
	for at := start; at <= start+3000; at += 1000 {
		r.must(r.restore(at))
	}
	r.must(r.write(start+hour, 2))
	r.must(r.restore(Forever))
}

// Only the blocks that a similar disk lacks are downloaded, and the result is the image's.
func TestReadBeside(t *testing.T) {
	h, ctx, content := newWorld(t, 0).honest(), t.Context(), make([]byte, 100*history.BlockSize+512)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content)
	b := h.NewBuilder(nil, start)
	err := b.Replace(ctx, "disk0", bytes.NewReader(content))
	base, second := b.Commit(ctx, Base{BaseName: BaseName{Time: start}})
	if err = cmp.Or(err, second); err != nil {
		t.Fatal(err)
	}
	similar, got := bytes.Clone(content[:len(content)-1]), make([]byte, len(content))
	similar[7*history.BlockSize]++
	var m Meter
	err = h.Metered(&m).NewReader().ReadBeside(ctx, base.Images["disk0"], base.Images["disk0"].Whole(), []io.ReaderAt{bytes.NewReader(similar)}, func(n uint64, data []byte) error {
		copy(got[n*history.BlockSize:], data)
		return nil
	})
	if err != nil || !bytes.Equal(got, content) || m.Downloaded.Load() > 2*history.BlockSize {
		t.Errorf("equal: %v, after a download of %d bytes: %v", bytes.Equal(got, content), m.Downloaded.Load(), err)
	}
}

// Two bases, and a base and a disk, differ in just the blocks that were written, erased or added.
func TestDiffAndScan(t *testing.T) {
	h, ctx, disk := newWorld(t, 0).honest(), t.Context(), make([]byte, 300*history.BlockSize)
	commit := func(parent *Base, at history.Millis, blocks map[int]byte) *Base {
		for block, value := range blocks {
			disk[block*history.BlockSize] = value
		}
		b := h.NewBuilder(parent, at)
		err := b.Replace(ctx, "disk1", bytes.NewReader(disk))
		base, second := b.Commit(ctx, Base{BaseName: BaseName{Time: at}})
		if err = cmp.Or(err, second); err != nil {
			t.Fatal(err)
		}
		return base
	}
	then := commit(nil, start, map[int]byte{0: 1, 5: 2, 6: 3, 130: 4})
	now := commit(then, start+1000, map[int]byte{5: 9, 6: 0, 299: 5})
	diff, err := h.NewReader().Diff(ctx, then, now)
	scan, second := h.NewReader().Scan(ctx, then, 1, bytes.NewReader(disk), []history.Extent{{Slot: 1, End: 6}, {Slot: 1, First: 100, End: 300}}, func() {})
	if want := []history.Extent{{Slot: 1, First: 5, End: 7}, {Slot: 1, First: 299, End: 300}}; !slices.Equal(diff, want) || !slices.Equal(scan, want) {
		t.Errorf("the bases differ in %v (%v), and the disk in %v (%v)", diff, err, scan, second)
	}
}

// SPDX-License-Identifier: Apache-2.0

package filedisk

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"tandem/internal/core/world/changes"
	"tandem/internal/core/world/checksum"
)

// A disk of a store has the same checksums and the same write-intent bitmap as a Tracked disk. It has no peer that says when
// a write is settled, and no queue that orders its requests, so Checks does both:
//
//	at rest ── write: save its bits ──► busy ── idle: sync, clear all bits, record the stamp ──► at rest
//	                                     └── each settleTime: sync, clear the bits of idle regions
//
// # Why does a store's bitmap mark more than is written?
//
// Each new bit costs a sync, and random writes would need one each. So the marked area doubles with every few syncs, and
// shrinks again when they end. The price is that a crash voids more checksums, which are then computed again.

const (
	// restTime is how long a disk must be idle to come to rest, and how long another program must have left it alone before it is sealed.
	restTime   = 2 * time.Second
	settleTime = 15 * time.Second
	// savesPerWidth is how many saves of the bitmap double the area that a write marks.
	savesPerWidth = 8
	// ownPairing makes the bitmap count after a crash.
	ownPairing = 1
)

// Checks keeps the checksums of a File that any number of clients use at once.
type Checks struct {
	file   *File
	base   string     // of the names of its files
	served time.Time  // when a store last opened the disk before this one
	locks  rangeLocks // a change holds its range, and a change of the state holds everything

	until   atomic.Int64 // of period
	written atomic.Bool  // since the last Tend

	mu       sync.Mutex
	intents  *intents // nil while the files can't be made; changed only with all ranges locked
	trouble  error    // why they can't
	apart    bool     // see File.isApart
	resting  bool
	period   busyPeriod
	holders  int
	left     int64     // see leftAt; 0 once the disk is written again
	gaps     bool      // data may lack checksums
	unquiet  time.Time // when a change by another program was last seen
	seen     int64     // the stamp at that time
	touched  regions   // since the last settling
	earlier  regions   // in the period before
	width    uint64    // bytes that a write marks
	saves    int       // since the last settling
	active   time.Time // when Tend last found a write
	settled  time.Time
	findings findings
}

// KeepChecksums gives a disk checksums, in two files whose names begin with base. Call it before the disk is used, and then call
// Tend about once a second. While those files can't be written, the disk works without checksums, and Trouble says why.
// known is what Damaged has returned before the disk was last closed. served is when any release last opened the disk, or the zero time.
func (f *File) KeepChecksums(base string, known []Finding, served time.Time) *Checks {
	c := &Checks{file: f, base: base, served: served, width: changes.RegionSize, findings: findings{damaged: piecesOf(known, f.Size())}}
	f.sums, f.checks = &sums{recovers: true}, c
	f.sums.lost.Store(true)
	c.trouble = c.attach()
	return c
}

// attach opens the files, with all ranges locked.
func (c *Checks) attach() error {
	f := c.file
	if f.Size() > changes.MaxDisk {
		return fmt.Errorf("the disk has more than %d TiB", changes.MaxDisk>>40)
	}
	t, err := loadIntents(c.base, f)
	if err != nil {
		return err
	}
	err = unix.Flock(int(t.file.Fd()), unix.LOCK_EX|unix.LOCK_NB) // two stores may serve one read-only file
	_, modified, unknown := f.stamp()
	if err = errors.Join(err, unknown); err != nil {
		return errors.Join(err, t.file.Close())
	}
	apart := f.isApart(t.file)
	if !c.trusts(t, modified, apart) {
		t.header, t.stored, t.set = intentsHeader{}, nil, &changes.Set{}
	}
	if err := t.openSums(c.base); err != nil {
		return err
	}
	t.set = changes.Load([]uint64{ownPairing}, nil)
	t.ahead = t.stored.sized(len(t.stored))
	c.mu.Lock()
	c.intents, c.apart, c.resting, c.gaps = t, apart, false, c.gaps || !t.sums.complete
	c.left = modified
	c.findings.doubtAll()
	c.mu.Unlock()
	f.sums.file = t.sums.file
	f.sums.lost.Store(false)
	if err := c.rest(); err != nil {
		c.detach()
		return err
	}
	return nil
}

// trusts reports whether the files that were just loaded have seen all writes to a disk that has a stamp now (stamp.go).
func (c *Checks) trusts(t *intents, modified int64, apart bool) bool {
	period, rested := readBusyPeriod(t.file), t.header.Modified > 0
	if apart {
		return rested && (modified == t.header.Modified && period.Boot == bootID() || period.isLastClose(t.file, c.served))
	}
	return rested || period.explains(c.file, modified)
}

// detach closes the files as a crash would, with all ranges locked.
func (c *Checks) detach() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if t := c.intents; t != nil {
		c.file.sums.lost.Store(true)
		t.file.Close()
		t.sums.file.Close()
		c.intents = nil
	}
}

// Trouble returns why the disk has no checksums, or nil.
func (c *Checks) Trouble() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if failure := c.file.sums.failure.Load(); c.trouble == nil && failure != nil && c.file.sums.unused() {
		return *failure
	}
	return c.trouble
}

// Hold says that a client may write to the disk, until release is called. A change by another program counts as damage
// meanwhile, because it contradicts what that client has cached.
func (c *Checks) Hold() (release func()) {
	c.mu.Lock()
	first := c.holders == 0
	c.mu.Unlock()
	if first { // a failover does not wait for the old primary's writes here
		defer c.locks.unlock(c.locks.lockAll())
		c.acceptForeign()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.holders++
	return c.release
}

// release ends a hold. After the last one, the exact stamp tells another program's write from ours, however soon it follows.
func (c *Checks) release() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.holders--; c.holders == 0 && c.file.hasExactStamp() {
		_, c.left, _ = c.file.stamp() // it is 0 after an error, and the busy period decides
	}
}

// leftAt returns the stamp that a disk without holders must still have, or 0 if that is not known. It is called with c.mu held.
func (c *Checks) leftAt() int64 {
	if c.holders > 0 || !c.file.hasExactStamp() {
		return 0
	}
	return c.left
}

// foreign reports whether another program has changed the disk while no client held it, and returns the disk's stamp then.
func (c *Checks) foreign() (modified int64, is bool) {
	c.mu.Lock()
	resting, period, left, exempt := c.resting, c.period, c.leftAt(), c.holders > 0 || c.intents == nil
	c.mu.Unlock()
	if exempt || !resting && c.file.device { // a device counts our own writes too
		return 0, false
	}
	_, modified, err := c.file.stamp()
	if resting {
		return modified, err == nil && modified != period.Rested
	}
	if left != 0 {
		return modified, err == nil && modified != left
	}
	period.Rested = 0 // the disk was written since, so that is the stamp of a backup
	return modified, err == nil && !period.explains(c.file, modified)
}

// acceptForeign voids all checksums if another program has changed the disk, with all ranges locked.
func (c *Checks) acceptForeign() {
	modified, is := c.foreign()
	if !is {
		return
	}
	c.mu.Lock()
	c.isQuiet(modified, time.Now())
	c.gaps, c.resting, c.left = true, false, 0
	c.findings.doubtAll()
	c.mu.Unlock()
	if c.file.sums.forgetAll() != nil || c.rest() != nil {
		c.detach()
	}
}

// isQuiet notes a stamp that another program has caused, and reports whether it has lasted. It is called with c.mu held.
func (c *Checks) isQuiet(modified int64, now time.Time) bool {
	if modified != c.seen {
		c.seen, c.unquiet = modified, now
	}
	return now.Sub(c.unquiet) >= restTime
}

// read is File.ReadAt. It takes no lock unless the data looks damaged, which an overlapping write may have caused.
func (c *Checks) read(b []byte, off uint64) error {
	whole, start := wholeSectors(b, off)
	err := c.readSound(whole, start)
	if errors.Is(err, ErrDamaged) {
		all := c.locks.lockAll()
		c.beforeVerdict()
		err = c.readSound(whole, start)
		c.locks.unlock(all)
	}
	if errors.Is(err, ErrDamaged) || unreadable(err) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.findings.suspect(start, uint64(len(whole)))
	}
	if err == nil && len(whole) != len(b) {
		copy(b, whole[off-start:])
	}
	return err
}

// readSound reads whole sectors, and refuses known damage even if it has no checksums.
func (c *Checks) readSound(b []byte, off uint64) error {
	c.mu.Lock()
	known := c.findings.within(off, uint64(len(b)))
	c.mu.Unlock()
	if err := c.file.read(b, off); err != nil {
		return err
	}
	for _, f := range known {
		for i := range f.remaining(b, off) {
			return fmt.Errorf("read %s: byte %d: %w", c.file.f.Name(), off+uint64(i)*checksum.Sector, ErrDamaged)
		}
	}
	return nil
}

// beforeVerdict rules out the causes of a mismatch that are no damage, with all ranges locked.
func (c *Checks) beforeVerdict() {
	if c.acceptForeign(); c.file.system == remote && !c.file.sums.unused() {
		_ = c.file.sums.sync() // if the server has refused some checksums, they are not used any more
	}
}

// wholeSectors returns b if it consists of whole sectors, and otherwise a new buffer for the sectors that it touches.
func wholeSectors(b []byte, off uint64) (whole []byte, start uint64) {
	start, end := off-off%checksum.Sector, roundUp(off+uint64(len(b)))
	if end-start == uint64(len(b)) {
		return b, off
	}
	return make([]byte, end-start), start
}

func roundUp(off uint64) uint64 {
	return (off + checksum.Sector - 1) / checksum.Sector * checksum.Sector
}

// write is File.write for any range of bytes. A sector that is written in part must be sound.
func (c *Checks) write(b []byte, off uint64) error {
	if len(b) == 0 {
		return nil
	}
	whole, start := wholeSectors(b, off)
	return c.change(start, uint64(len(whole)), func() (err error) {
		if len(whole) == len(b) {
			return c.file.write(b, off)
		}
		if off != start {
			err = c.readSound(whole[:checksum.Sector], start)
		}
		if last := len(whole) - checksum.Sector; err == nil && (off+uint64(len(b)))%checksum.Sector != 0 {
			err = c.readSound(whole[last:], start+uint64(last))
		}
		if err != nil {
			return err
		}
		copy(whole[off-start:], b)
		return c.file.write(whole, start)
	})
}

// zero is File.clear for any range of bytes.
func (c *Checks) zero(off, n uint64, hole bool) error {
	start := min(roundUp(off), off+n)
	end := max(start, (off+n)/checksum.Sector*checksum.Sector)
	return errors.Join(c.write(zeros[:start-off], off), c.write(zeros[:off+n-end], end),
		c.change(start, end-start, func() error { return c.file.clear(start, end-start, hole) }))
}

// change changes whole sectors, once the bitmap has them.
func (c *Checks) change(off, n uint64, do func() error) error {
	if n == 0 {
		return nil
	}
	defer c.locks.unlock(c.locks.lock(off, off+n))
	if err := c.announce(off, n); err != nil {
		return err
	}
	c.extend()
	err := do()
	c.extend()
	c.written.Store(true)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.gaps = c.gaps || err != nil && !IsFull(err)
	if c.findings.doubt(off, n); err == nil {
		c.findings.overwritten(off, n)
	}
	return err
}

// announce returns when the bitmap has a range on stable storage. For a disk that is apart, memory has to do while that fails.
func (c *Checks) announce(off, n uint64) error {
	c.mu.Lock()
	t := c.intents
	if t == nil {
		c.mu.Unlock()
		return nil
	}
	if off+n > changes.MaxDisk { // the disk has outgrown the bitmap
		c.mu.Unlock()
		return c.file.sums.kept(unix.EFBIG)
	}
	c.touched.add(off, n)
	t.mu.Lock()
	noted := !c.resting && t.durable.covers(off, n)
	if !noted && !t.ahead.covers(off, n) {
		start := off - off%c.width
		t.ahead.add(start, max(c.width, off+n-start))
		if c.saves++; c.saves%savesPerWidth == 0 && c.width < c.file.Size() {
			c.width *= 2
		}
	}
	t.mu.Unlock()
	c.resting, c.left = false, 0
	apart := c.apart
	c.mu.Unlock()
	if noted || apart && c.file.sums.unused() {
		return nil
	}
	c.extend()
	err := t.save(openWithSums)
	if apart {
		return c.file.sums.kept(err)
	}
	return err
}

// extend keeps the busy period ahead of the clock.
func (c *Checks) extend() {
	now := time.Now().UnixNano()
	if left := c.until.Load() - now; left > int64(busyAhead/2) && left <= int64(busyAhead) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.period.From, c.period.Until, c.period.Boot = cmp.Or(c.period.From, now), now+int64(busyAhead), bootID()
	c.until.Store(c.period.Until)
	c.writePeriod()
}

// writePeriod is called with c.mu held.
func (c *Checks) writePeriod() {
	if c.intents != nil {
		_, _ = c.intents.file.WriteAt(c.period.encode(), busyOffset) // an old period only voids the checksums after a crash
	}
}

// Tend does what is due apart from requests. Only one goroutine may call it, and not after the disk is closed.
func (c *Checks) Tend(now time.Time) {
	modified, isForeign := c.foreign()
	c.mu.Lock()
	if c.written.Swap(false) {
		c.active = now
	}
	idle := c.holders == 0 || now.Sub(c.active) >= restTime
	waits, resting, settles := isForeign && !c.isQuiet(modified, now), c.resting, now.Sub(c.settled) >= settleTime
	c.mu.Unlock()
	switch {
	case c.file.sums.unused() && settles:
		c.reattach(now)
	case c.file.sums.unused(), waits:
	case isForeign, idle && !resting:
		c.comeToRest()
	case settles:
		c.settle(now)
	}
}

// reattach tries to give checksums to a disk that has none.
func (c *Checks) reattach(now time.Time) {
	defer c.locks.unlock(c.locks.lockAll())
	if c.file.Size() > changes.MaxDisk {
		c.detach()
	}
	var err error
	if c.acceptForeign(); c.intents == nil {
		err = c.attach()
	} else {
		c.resume()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.trouble, c.settled, c.gaps = err, now, true
	c.findings.doubtAll()
}

// resume uses the checksums again after a failure of their files, except where the disk was written. It is called with all ranges locked.
func (c *Checks) resume() {
	t, s := c.intents, c.file.sums
	t.mu.Lock()
	written := slices.Clone(t.ahead)
	t.mu.Unlock()
	dropCache(s.file)
	err := errors.Join(s.eraseRegions(written), s.file.Sync())
	if err == nil && !c.resting {
		err = t.save(openWithSums)
	}
	if err != nil {
		s.failure.Store(&err)
		return
	}
	s.lost.Store(false)
}

// comeToRest rests unless a write comes in between. After a failure the disk stays busy, which is always safe.
func (c *Checks) comeToRest() {
	if c.file.Sync() != nil { // most of the waiting is done here, where it holds up no write
		return
	}
	defer c.locks.unlock(c.locks.lockAll())
	if c.acceptForeign(); !c.written.Load() {
		_ = c.rest()
	}
}

// rest makes the data and its checksums durable, and records the disk's stamp. It is called with all ranges locked.
func (c *Checks) rest() error {
	c.mu.Lock()
	t, resting, left := c.intents, c.resting, c.leftAt()
	c.mu.Unlock()
	if t == nil || resting || c.file.sums.unused() {
		return nil
	}
	if err := c.file.Sync(); err != nil {
		return err
	}
	_, modified, err := c.file.stamp()
	if err == nil && left != 0 && modified != left { // another program has begun to write during the sync
		err = ErrChanging
	}
	if err == nil {
		err = c.file.sums.finish(modified)
	}
	if err != nil {
		return err
	}
	t.mu.Lock()
	t.ahead = nil
	t.mu.Unlock()
	period := busyPeriod{Rested: modified, Boot: bootID()}
	if _, err = t.file.WriteAt(period.encode(), busyOffset); err == nil {
		err = t.save(modified)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.resting, c.period, c.touched, c.earlier = err == nil, period, nil, nil
	c.until.Store(0)
	return err
}

// settle clears the bits of the areas that were not written for a whole period.
func (c *Checks) settle(now time.Time) {
	all := c.locks.lockAll() // so that all earlier writes have ended
	c.mu.Lock()
	if c.saves < savesPerWidth {
		c.width = max(c.width/2, changes.RegionSize)
	}
	t, resting := c.intents, c.resting
	c.earlier, c.touched, c.saves, c.settled = c.touched, nil, 0, now
	c.mu.Unlock()
	c.locks.unlock(all)
	if t == nil || resting || c.file.Sync() != nil || c.file.sums.sync() != nil {
		return
	}
	defer c.locks.unlock(c.locks.lock(0, 1)) // keeps the state from changing
	c.mu.Lock()
	var wanted regions
	for off := uint64(0); off < c.file.Size(); off += c.width {
		if c.touched.hasAny(off, c.width) || c.earlier.hasAny(off, c.width) {
			wanted.add(off, c.width)
		}
	}
	t.mu.Lock()
	t.ahead.keep(wanted.sized(len(t.ahead)))
	t.durable.keep(t.ahead.sized(len(t.durable)))
	t.mu.Unlock()
	busy := c.intents == t && !c.resting
	if busy {
		c.period.Rested = 0
		c.writePeriod()
	}
	c.mu.Unlock()
	if busy {
		_ = t.save(openWithSums) // until the next save, the file lists too much
	}
}

func (c *Checks) close() {
	defer c.locks.unlock(c.locks.lockAll())
	defer c.detach()
	if _, is := c.foreign(); is || c.intents == nil { // the next start decides
		return
	}
	if c.file.sums.unused() {
		c.resume()
	}
	if c.rest() != nil || c.file.sums.unused() { // the files are as after a crash
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.period.Closed = time.Now().UnixNano()
	c.writePeriod()
}

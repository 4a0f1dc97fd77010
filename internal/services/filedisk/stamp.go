// SPDX-License-Identifier: Apache-2.0

package filedisk

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// # How is a change by another program told from damage?
//
// Damage changes the data and nothing else. A program also changes the disk's stamp: the time of modification of a
// file, or the kernel's count of the sectors written to a block device. A disk at rest records its exact stamp. While
// it is written, it records a period instead, and extends that a little ahead of its writes. A stamp that fits neither
// makes all checksums void, so a doubt costs checksums and never makes good data look damaged.
//
// # Why does a disk on another drive than its checksums need an orderly close?
//
// Such a disk is written also while the drive of its checksums fails, and those can be restored without it. So their files may describe
// an earlier time, and only an exact stamp of the same boot disproves that. A device's count even starts again at each boot. Otherwise
// the checksums count only if a store has closed them, and has neither served the disk nor had their files replaced since.

// stamp returns what identifies the disk's file or device, and a positive number that every write to it changes.
func (f *File) stamp() (inode uint64, modified int64, err error) {
	if f.device {
		return f.deviceStamp()
	}
	var st unix.Stat_t
	err = unix.Fstat(int(f.f.Fd()), &st)
	return st.Ino, st.Mtim.Nano(), err
}

// hasExactStamp reports whether the stamp changes during a write. That of a device or a server changes when the cached data reaches it.
func (f *File) hasExactStamp() bool { return !f.device && f.system != remote }

// A device's stamp has the count of written sectors in its low bits. The others tell since when the kernel has counted.
const countBits = 40

func (f *File) deviceStamp() (id uint64, modified int64, err error) {
	attribute := func(name string) string {
		b, _ := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/%s", f.id.major, f.id.minor, name)) // each kind of device has only some
		return string(b)
	}
	name := fmt.Sprint(f.f.Name(), f.Size())
	for _, file := range []string{"dm/uuid", "md/uuid", "wwid", "device/wwid", "../wwid", "../device/wwid", "start", "loop/backing_file"} {
		name += attribute(file)
	}
	if !f.readOnly {
		err = retry(func() error { return unix.Fdatasync(int(f.f.Fd())) }) // a cached write is not counted yet
	}
	var count int64
	for i, field := range strings.Fields(attribute("stat")) {
		const written, discarded = 6, 13 // Documentation/block/stat.rst in Linux
		if n, _ := strconv.ParseInt(field, 10, 64); i == written || i == discarded {
			count += n
		}
	}
	since := int64(crc32.ChecksumIEEE(fmt.Append(nil, bootID(), attribute("diskseq"))))%(1<<22) + 1
	return uint64(crc32.ChecksumIEEE([]byte(name))), since<<countBits | count%(1<<countBits), err
}

// isUnchanged reports whether two stamps show no write in between. A count that has restarted shows nothing about the time before.
func (f *File) isUnchanged(before, now int64) bool {
	restarted := f.device && before>>countBits != now>>countBits
	return before == now || restarted && now%(1<<countBits) == 0
}

var bootID = sync.OnceValue(func() uint32 {
	b, _ := os.ReadFile("/proc/sys/kernel/random/boot_id") // without it, all boots look alike
	return crc32.ChecksumIEEE(b)
})

// busyPeriod bounds the stamps that a disk's own writes have caused since it was last at rest. It is stored in the third sector of the
// bitmap's file, in little-endian order and followed by its CRC-32.
type busyPeriod struct {
	Rested      int64 // the stamp at rest; 0 for a file once the bitmap has forgotten a later write
	From, Until int64 // times in nanoseconds
	Closed      int64 // the time of an orderly close, or 0
	Boot        uint32
}

const (
	busyOffset = 1024
	// busyAhead is how far the period reaches beyond a write.
	busyAhead = 20 * time.Millisecond
	// busyDoubt is added if a power loss may have undone the last extensions, which are not synced, or if another host's clock sets the stamps.
	busyDoubt = time.Minute
	// coarseStamp is how far a file system may round a time down.
	coarseStamp = 2 * time.Second
)

func (p busyPeriod) encode() []byte {
	b, _ := binary.Append(nil, binary.LittleEndian, p) // it has a fixed size
	return binary.LittleEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
}

// readBusyPeriod returns an empty period if the file has none.
func readBusyPeriod(bitmap io.ReaderAt) (p busyPeriod) {
	b := make([]byte, len(p.encode()))
	_, err := bitmap.ReadAt(b, busyOffset)
	if _, bad := binary.Decode(b, binary.LittleEndian, &p); err != nil || bad != nil || !bytes.Equal(b, p.encode()) {
		return busyPeriod{}
	}
	return p
}

// explains reports whether a file's own writes account for a stamp.
func (p busyPeriod) explains(f *File, modified int64) bool {
	from, until := max(p.From-int64(coarseStamp), p.Until-int64(busyDoubt)), p.Until
	if p.Boot != bootID() || f.system == remote {
		from, until = from-int64(busyDoubt), until+int64(busyDoubt)
	}
	return modified == p.Rested || modified >= from && modified <= until
}

// isLastClose reports whether the period was written to a bitmap's file by an orderly close, after the disk was last served. No program can
// set the time of a file's last status change, so a file that was copied or restored has a later one.
func (p busyPeriod) isLastClose(bitmap *os.File, served time.Time) bool {
	var st unix.Stat_t
	closed := time.Unix(0, p.Closed)
	return unix.Fstat(int(bitmap.Fd()), &st) == nil && st.Ctim == st.Mtim && time.Unix(st.Ctim.Unix()).Sub(closed).Abs() < coarseStamp && !served.After(closed)
}

// isApart reports whether a disk may be written while a file of its checksums can't.
func (f *File) isApart(state *os.File) bool {
	var ours, theirs unix.Stat_t
	known := unix.Fstat(int(f.f.Fd()), &ours) == nil && unix.Fstat(int(state.Fd()), &theirs) == nil
	return f.device || !f.readOnly && (!known || ours.Dev != theirs.Dev)
}

// SPDX-License-Identifier: Apache-2.0

package process

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/klauspost/compress/zstd"

	"tandem/internal/core/replay"
	"tandem/internal/core/world"
	"tandem/internal/host"
	"tandem/internal/machine"
	"tandem/internal/machine/core"
	"tandem/internal/machine/event"
	"tandem/internal/machine/state"
	"tandem/internal/services/filedisk"
)

// recordWithin is how long an entry may be kept before it is in the file: a process that
// is killed loses no more.
const recordWithin = world.Time(100 * time.Millisecond)

// recording is the file of --record; nil for none.
type recording struct {
	path  string
	file  *os.File
	w     *replay.Writer
	clock world.Clock
	due   world.Time // when what is kept must be written; host.Never if nothing is
	err   error      // why it has ended before the VM
	// Tell says so at once.
	tell func(string)
}

// newRecording begins the file.
func newRecording(path string, vm machine.Config, clock world.Clock) (*recording, error) {
	if path == "" {
		return nil, nil
	}
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600) // it has all that the guest reads
	if err != nil {
		return nil, fmt.Errorf("--record %s: %w; name a file that can be written", path, host.Why(err))
	}
	if st, err := f.Stat(); err == nil && st.Mode().IsRegular() {
		_ = f.Chmod(0o600) // a file that existed keeps its mode otherwise; some file systems have no modes
	}
	description, err := Describe(vm)
	if err != nil {
		return nil, err
	}
	w, err := replay.NewWriter(&wholeWrites{file: f}, description)
	if err != nil {
		return nil, fmt.Errorf("--record %s: %w; free some space, or choose a file elsewhere", path, host.Why(err))
	}
	return &recording{path: path, file: f, w: w, clock: clock, due: host.Never}, nil
}

// append is the sink of a replica.
func (r *recording) append(e event.Entry) error {
	if errors.Is(r.err, errOtherKernel) { // as it should
		return nil
	}
	if r.due == host.Never {
		r.due = r.clock.Now() + recordWithin
	}
	return r.check(r.w.Append(e))
}

// during makes a replica's turns write what is due.
func (r *recording) during(turn func() (world.Time, bool)) func() (world.Time, bool) {
	if r == nil {
		return turn
	}
	return func() (world.Time, bool) {
		next, done := turn()
		if r.due != host.Never && r.clock.Now() >= r.due {
			r.due = host.Never
			_ = r.check(r.w.Flush())
		}
		return min(next, r.due), done
	}
}

// check ends the recording at its first error, such as a full disk. The VM runs on.
func (r *recording) check(err error) error {
	if err == nil || r.err != nil {
		return r.err
	}
	r.err = fmt.Errorf("recording %s: %w", r.path, host.Why(err))
	r.w.Close()
	r.tell(fmt.Sprintf("tandem: %v: the recording ends at step %d; the VM keeps running", r.err, r.w.Written().Step))
	return r.err
}

// close ends the file, and says what has gone wrong with it.
func (r *recording) close() error {
	if r == nil {
		return nil
	}
	err := r.err
	if errors.Is(err, errOtherKernel) {
		return r.file.Close()
	}
	if err == nil {
		if err = errors.Join(r.w.Close(), r.file.Close()); err != nil {
			err = fmt.Errorf("recording %s: %w", r.path, host.Why(err))
		}
	}
	return err
}

// wholeWrites takes all of a write or nothing: what a full disk has taken of a record
// would be in the way of the recording's end. A pipe can't give it back.
type wholeWrites struct {
	file *os.File
	size int64
}

func (w *wholeWrites) Write(b []byte) (int, error) {
	if err := filedisk.CheckGrowth(w.file, uint64(len(b))); err != nil {
		return 0, err
	}
	n, err := w.file.Write(b)
	if err != nil && n > 0 && w.file.Truncate(w.size) == nil {
		if _, back := w.file.Seek(w.size, io.SeekStart); back == nil {
			return 0, err
		}
	}
	w.size += int64(n)
	return n, err
}

// Describe encodes a machine's Config for the head of a recording: the Config's
// State, compressed with Zstandard.
func Describe(vm machine.Config) ([]byte, error) {
	var b bytes.Buffer
	zip, err := zstd.NewWriter(&b)
	if err != nil {
		return nil, err
	}
	c := state.Saver(zip)
	vm.State(c)
	err = errors.Join(c.Err(), zip.Close())
	return b.Bytes(), err
}

const (
	MaxDescribed = 2*core.MaxBootBytes + 1<<20 // of a description: kernel, initrd, and the rest
	maxWindow    = 32 << 20                    // that its decoder must keep; Describe asks for 8 MiB
)

// Undescribe reads what Describe wrote, of at most limit bytes.
func Undescribe(b []byte, limit int64) (vm machine.Config, err error) {
	zip, err := zstd.NewReader(bytes.NewReader(b), zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxWindow))
	if err != nil {
		return vm, err
	}
	defer zip.Close()
	c := state.Loader(io.LimitReader(zip, limit))
	vm.State(c)
	if c.Err() != nil {
		return vm, fmt.Errorf("the recording's machine: %w", c.Err())
	}
	return vm, vm.CheckRAM()
}

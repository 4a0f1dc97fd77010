// SPDX-License-Identifier: Apache-2.0

package rewind

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"

	"tandem/internal/core/history"
	"tandem/internal/host"
	"tandem/internal/host/snapshot"
	"tandem/internal/machine/event"
	"tandem/internal/services/archive"
)

// Job makes one thing of one moment. An error for damage in the archive is an *archive.LossError.
type Job struct {
	History *archive.History
	Moment  archive.Moment
	Dir     string // an empty directory, for the disks and the result

	// Run runs the process that calls Replay with a task. It sets the program and its arguments.
	Run func(ctx context.Context, cmd *exec.Cmd, t Task) error
	// Progress is told how many bytes of the base have been read, of a total. After that the log is replayed.
	Progress func(done, total uint64)
	// Similar has disks, by slot, that spare the download of the blocks that they share with the base.
	Similar map[event.DeviceID]snapshot.Source

	disks   []*baseDisk
	fed     []fedChunk
	feeding func(fedChunk) error // if set, it is called before a chunk is fed
	extra   *os.File             // for the replay, if its goal has one
	network *os.File             // of a copy
	reader  *archive.Reader
	changed history.Extents // by the replay
	partial bool            // see Partial

	live     map[event.DeviceID]snapshot.Source // if set, a look reads these instead of the base
	loading  *sync.Mutex                        // if set, it is held while the base's machine is read
	from     *savepoint                         // if set, the replay begins there
	replayed func() error                       // if set, it is called before a copy leaves the log
}

// Reader returns the Reader of the base's disks, which keeps their trees. During a replay, only serve uses it.
func (j *Job) Reader() *archive.Reader {
	if j.reader == nil {
		j.reader = j.History.NewReader()
	}
	return j.reader
}

// part returns a Job for another moment. The caller removes its directory.
func (j *Job) part(m archive.Moment) (*Job, error) {
	m.Branch = cmp.Or(m.Branch, j.Moment.Branch)
	dir, err := os.MkdirTemp(j.Dir, "moment")
	return &Job{History: j.History, Moment: m, Dir: dir, Run: j.Run}, err
}

// useCache keeps downloads for the Job's parts, with room for some more bytes.
func (j *Job) useCache(more uint64) (io.Closer, error) {
	const usual = 1 << 30
	file, err := os.CreateTemp(j.Dir, "cache")
	j.History = j.History.Cached(file, usual+more)
	return file, err
}

// fedChunk is the end of a chunk that the replay was given.
type fedChunk struct {
	Last event.Seq
	Time history.Millis
}

// Verify reads all of the base, and replays the log.
func (j *Job) Verify(ctx context.Context) (Result, error) {
	return j.do(ctx, Task{Goal: ForProof}, j.Moment.Time, j.readAll)
}

// Recording writes a recording from the moment up to a time to OutputFile.
func (j *Job) Recording(ctx context.Context, until history.Millis) (Result, error) {
	return j.do(ctx, Task{Goal: ForRecording}, until, nil)
}

// OutputFile returns the path of what the replay has written.
func (j *Job) OutputFile() string { return filepath.Join(j.Dir, "output") }

// do opens the disks, prepares them, and replays the log up to a time.
func (j *Job) do(ctx context.Context, t Task, until history.Millis, prepare func(context.Context) error) (r Result, err error) {
	defer j.closeDisks()
	err = j.openDisks()
	if err == nil && prepare != nil {
		err = prepare(ctx)
	}
	if err == nil && t.Goal == ForRecording {
		err = j.readLog(ctx, j.Moment.Time, func(k history.Chunk) error { t.From = k.Last; return nil })
	}
	if err == nil {
		r, err = j.replay(ctx, t, until)
	}
	return r, j.explain(ctx, r, err)
}

// explain adds the latest good moment to an error that the archive is to blame for.
func (j *Job) explain(ctx context.Context, r Result, err error) error {
	good := j.Moment.Base.Time
	for _, k := range j.fed {
		if !r.Diverged || k.Last <= r.Checked {
			good = max(good, k.Time)
		}
	}
	switch pack := (*archive.PackError)(nil); {
	case errors.As(err, &pack):
		return archive.NewLoss(err, j.History.LatestWithout(ctx, j.Moment.Branch, pack))
	case errors.As(err, new(*archive.DamageError)):
		return archive.NewLoss(err, good)
	case err != nil:
		return err
	case r.Full:
		return fmt.Errorf("write to %s: %w", j.Dir, syscall.ENOSPC)
	case r.Diverged:
		return archive.NewLoss(fmt.Errorf("%w (%.300s)", ErrDiverged, r.Error), good)
	case r.Error != "":
		return GuestError(fmt.Sprintf("%.500s", r.Error))
	}
	return nil
}

// ErrDiverged is wrapped by the error about a replay whose hashes are not those of the log.
var ErrDiverged = errors.New("the replay differs from what the VM did")

// GuestError is why a replay could not do its task, such as a file that does not exist.
type GuestError string

func (e GuestError) Error() string { return string(e) }

// maxResult bounds what a replay prints.
const maxResult = 4 << 20

// replay runs the process, and feeds it.
func (j *Job) replay(ctx context.Context, t Task, until history.Millis) (r Result, err error) {
	output, err := os.OpenFile(j.OutputFile(), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return r, err
	}
	defer output.Close()
	needs, theirNeeds, err := host.SocketPair()
	if err != nil {
		return r, err
	}
	defer needs.Close()
	recording, stdin := io.Pipe()
	printed, said := &limited{room: maxResult}, &limited{room: 1000}
	cmd := &exec.Cmd{Stdout: printed, Stderr: said, ExtraFiles: []*os.File{theirNeeds, output}}
	for _, d := range j.disks {
		t.Slots, t.Sizes, cmd.ExtraFiles = append(t.Slots, d.slot), append(t.Sizes, d.size), append(cmd.ExtraFiles, d.file)
	}
	if j.extra != nil {
		cmd.ExtraFiles = append(cmd.ExtraFiles, j.extra)
	}
	if j.network != nil {
		cmd.ExtraFiles = append(cmd.ExtraFiles, j.network)
	}
	var feeding, serving error
	var helpers sync.WaitGroup
	if t.Goal != ForLook && t.Goal != ForFiles {
		t.Memory, cmd.Stdin = j.Moment.Base.Images[archive.MemoryImage].Size, recording
		helpers.Go(func() { feeding = j.feed(ctx, stdin, until); stdin.Close() })
	}
	helpers.Go(func() { serving = j.serve(ctx, needs, t.Goal); needs.Close() })
	err = j.Run(ctx, cmd, t)
	recording.Close()
	theirNeeds.Close()
	helpers.Wait()
	if errors.Is(feeding, io.ErrClosedPipe) { // the replay knows why
		feeding = nil
	}
	if err != nil {
		err = fmt.Errorf("the replay failed: %w %s", err, bytes.Join(bytes.Fields(said.data), []byte(" ")))
	} else if err = json.Unmarshal(printed.data, &r); r.Diverged && serving == nil {
		return r, err // it comes before any damage that was read ahead
	}
	if t.Goal == ForSnapshot {
		err = cmp.Or(err, output.Sync())
	}
	return r, cmp.Or(ctx.Err(), serving, feeding, err)
}

// limited keeps the beginning of what is written to it.
type limited struct {
	data []byte
	room int
}

func (l *limited) Write(b []byte) (int, error) {
	l.data = append(l.data, b[:min(len(b), l.room-len(l.data))]...)
	return len(b), nil
}

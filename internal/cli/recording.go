// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"tandem/client"
	"tandem/internal/base/async"
	"tandem/internal/host/process"
	"tandem/internal/machine/event"
)

// Each recorder slows the guest while it copies the memory, and leaves a file. So tandem record gives up when
// maxBrief recorders in a row have failed within briefRecording each, and the VM has had no new epoch meanwhile.
const (
	maxBrief       = 5
	briefRecording = 10 * time.Minute
)

// recordedCluster is what a recording needs of a daemon.
type recordedCluster interface {
	VM(ctx context.Context, name string) (client.VMInfo, error)
	Record(ctx context.Context, name string, ring time.Duration) (net.Conn, error)
}

// recording is a run of tandem record. It follows a VM from one primary to the next, with a file for each recorder.
type recording struct {
	cluster  recordedCluster
	vm, path string
	ring     time.Duration
	pause    time.Duration // between two attempts to start a recorder
	news     io.Writer

	last  flightRecorded // the newest file that was kept
	began time.Time      // when the newest recorder was started
	epoch uint64         // of the VM then; 0 for the first recorder
	brief int            // recorders in a row that have failed early in that epoch
}

// flightRecorded is what tandem record prints.
type flightRecorded struct {
	VM      string     `json:"vm"`
	File    string     `json:"file"`
	First   event.Step `json:"first_step"`
	Last    event.Step `json:"last_step"`
	Why     string     `json:"why"`
	Earlier []string   `json:"earlier_files,omitempty"`
}

// String returns the command's last line.
func (f flightRecorded) String() string {
	return fmt.Sprintf("the recording has ended: %s; %s has steps %d to %d", f.Why, f.File, f.First, f.Last)
}

var (
	errRecordingStopped = errors.New("it was interrupted")
	errRecordedOff      = errors.New("the VM was powered off")
)

// run records until ctx ends, the VM is off, the guest of a ring crashes, or it gives up.
func (r *recording) run(ctx context.Context) (flightRecorded, error) {
	for {
		end, err := r.writeFile(ctx)
		if r.brief++; time.Since(r.began) > briefRecording {
			r.brief = 0
		}
		switch r.last.Why = end.Why; {
		case r.last.File == "" && end.Remote && r.brief == 1:
			// The VM's certificates may have been replaced while the recorder started.
			r.tell("trying again: " + end.Why)
			time.Sleep(r.pause)
		case r.last.File == "" && end.Why != "":
			return r.last, fmt.Errorf("nothing was recorded: %s", end.Why)
		case r.last.File == "":
			return r.last, err
		case err == nil:
			return r.last, nil
		case errors.Is(err, errRecordingStopped), errors.Is(err, errRecordedOff):
			r.last.Why = err.Error()
			return r.last, nil
		case !end.Remote:
			r.last.Why = err.Error()
			return r.last, errors.New(r.last.String())
		case r.brief >= maxBrief:
			r.last.Why = fmt.Sprintf("%d recorders in a row have failed: %s", r.brief, end.Why)
			return r.last, errors.New(r.last.String())
		case end.Saved:
			r.tell(fmt.Sprintf("%s is complete, with steps %d to %d: %s", r.last.File, end.First, end.Last, end.Why))
		default:
			r.tell("trying again: " + end.Why)
		}
	}
}

// writeFile writes the stream of one recorder to the next file.
func (r *recording) writeFile(ctx context.Context) (process.FlightEnd, error) {
	path, earlier := r.path, r.last.Earlier
	if r.last.File != "" {
		earlier = append(earlier, r.last.File)
		path = fmt.Sprintf("%s.%d", r.path, len(earlier)+1)
	}
	file, err := process.CreateFlightFile(path, r.ring > 0)
	if err != nil {
		return process.FlightEnd{}, err
	}
	conn, err := r.connect(ctx)
	if err != nil {
		file.Discard()
		return process.FlightEnd{}, err
	}
	r.began = time.Now()
	r.tell("copying the guest's memory to " + path)
	end, err := file.Receive(ctx, conn, r.tell)
	if end.Saved {
		r.last = flightRecorded{VM: r.vm, File: path, First: end.First, Last: end.Last, Earlier: earlier}
	}
	return end, err
}

// connect starts a recorder. After the first one, it waits until that is possible again.
func (r *recording) connect(ctx context.Context) (conn net.Conn, err error) {
	if r.last.File == "" {
		return r.cluster.Record(ctx, r.vm, r.ring)
	}
	for said := ""; ; {
		if !async.Sleep(ctx, r.pause) {
			return nil, errRecordingStopped
		}
		v, err := r.cluster.VM(ctx, r.vm)
		switch {
		case client.Missing(err):
			return nil, err
		case err == nil && !v.Power:
			return nil, errRecordedOff
		case err == nil:
			if v.Epoch != r.epoch {
				r.epoch, r.brief = v.Epoch, 0
			}
			if conn, err = r.cluster.Record(ctx, r.vm, r.ring); err == nil {
				return conn, nil
			}
		}
		if ctx.Err() == nil && err.Error() != said {
			said = err.Error()
			r.tell("waiting to continue: " + said)
		}
	}
}

func (r *recording) tell(news string) { fmt.Fprintf(r.news, "%s: %s\n", r.vm, news) }

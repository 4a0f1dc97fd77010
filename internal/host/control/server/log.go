// SPDX-License-Identifier: Apache-2.0

package server

import (
	"encoding/json"
	"errors"
	"os"
	"time"

	"tandem/internal/core/ft"
	"tandem/internal/core/replica"
	"tandem/internal/host"
	"tandem/internal/host/control"
)

// A guest causes events too, as when it crashes. The daemon reads the file from its start when it has become shorter, so little is kept.
const (
	maxLog  = 4 << 20
	keptLog = 16 << 10
)

// Log appends events to a file, behind the replica that reports them.
type Log struct {
	f *host.LogFile // nil for standard error
	w *host.Behind
}

// OpenLog opens the file of events; without a path they go to standard error.
func OpenLog(path string) (*Log, error) {
	if path == "" {
		return &Log{nil, host.NewBehind(os.Stderr)}, nil
	}
	f, err := host.OpenLogFile(path, 0o644, maxLog, keptLog)
	if err != nil {
		return nil, err
	}
	return &Log{f, host.NewBehind(f)}, nil
}

// Report appends an event.
func (l *Log) Report(e replica.Event) {
	b, _ := json.Marshal(control.Record{Time: time.Now(), Kind: string(e.Kind), Text: e.Text, From: name(e.From), To: name(e.To), Cause: e.Cause,
		Epoch: uint64(e.Epoch), Entry: uint64(e.Seq), Step: uint64(e.Step), PauseMillis: int64((e.Pause + ft.Millisecond - 1) / ft.Millisecond)})
	_, _ = l.w.Write(append(b, '\n')) // it only queues the line
}

func name(s ft.State) string {
	if s == 0 {
		return ""
	}
	return s.String()
}

// Close writes what is queued and closes the file.
func (l *Log) Close() error {
	err := l.w.Close()
	if l.f == nil {
		return err
	}
	return errors.Join(err, l.f.Close())
}

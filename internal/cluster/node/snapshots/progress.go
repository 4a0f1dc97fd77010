// SPDX-License-Identifier: Apache-2.0

package snapshots

import (
	"io"

	"tandem/client"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/host/snapshot"
)

// OpenWithProgress opens a stream, and shows how much of it has been read as the progress of a task.
func OpenWithProgress(stream io.Reader, r *tasks.Run) (*snapshot.Import, error) {
	m := &meter{run: r}
	in, err := snapshot.OpenImport(io.TeeReader(stream, m))
	if err == nil {
		m.Total = in.Header.Data()
	}
	return in, err
}

type meter struct {
	client.Progress
	run *tasks.Run
}

func (m *meter) Write(b []byte) (int, error) {
	m.Done += uint64(len(b))
	m.run.Progress(m.Progress)
	return len(b), nil
}

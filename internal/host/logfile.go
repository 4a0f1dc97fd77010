// SPDX-License-Identifier: Apache-2.0

package host

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
)

// LogFile is a log that a guest can make grow, and which therefore has a limit. It drops its older part in place, because a
// confined process can neither rename nor create files, as rotation would.
type LogFile struct {
	file        *os.File
	limit, keep int64
}

// OpenLogFile opens a log for appending. When it would exceed limit bytes, only the lines in its last keep bytes stay.
// A terminal or a pipe has no limit.
func OpenLogFile(path string, perm fs.FileMode, limit, keep int64) (*LogFile, error) {
	access := os.O_RDWR
	if st, err := os.Stat(path); err == nil && !st.Mode().IsRegular() {
		access = os.O_WRONLY
	}
	f, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|access, perm)
	if err != nil {
		return nil, err
	}
	return &LogFile{f, limit, keep}, nil
}

// Write implements io.Writer.
func (l *LogFile) Write(p []byte) (int, error) {
	if st, err := l.file.Stat(); err == nil && st.Mode().IsRegular() && st.Size()+int64(len(p)) > l.limit {
		if err := l.shorten(st.Size()); err != nil {
			return 0, fmt.Errorf("drop the older part of a log: %w", err)
		}
	}
	return l.file.Write(p)
}

func (l *LogFile) shorten(size int64) error {
	tail := make([]byte, min(size, l.keep))
	n, _ := l.file.ReadAt(tail, size-int64(len(tail))) // what can't be read is dropped too
	tail = tail[:n]
	if err := l.file.Truncate(0); err != nil {
		return err
	}
	_, err := l.file.Write(tail[bytes.IndexByte(tail, '\n')+1:])
	return err
}

// Close implements io.Closer.
func (l *LogFile) Close() error { return l.file.Close() }

// SPDX-License-Identifier: Apache-2.0

package codemem

import (
	"bytes"
	"testing"
)

// Release frees the pages of an unused part, and leaves the code around it and other memory alone. They become huge pages again when they are used.
func TestRelease(t *testing.T) {
	const size, first, last = spare + 4*hugePage, 1000, 2000
	m, err := New(size)
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	copy(m.RW, bytes.Repeat([]byte{1}, size))
	m.enlarged.Store(size)
	m.Release(make([]byte, size))
	if zeros := bytes.Count(m.rx, []byte{0}); zeros != 0 {
		t.Fatalf("for other memory, %d bytes were released", zeros)
	}
	m.Release(m.RW[first : size-last])
	if from, zeros := bytes.IndexByte(m.rx, 0), bytes.Count(m.rx, []byte{0}); from != spare || zeros != 3*hugePage {
		t.Errorf("%d bytes were released from %d on", zeros, from)
	}
	if at := m.enlarged.Load(); at != spare {
		t.Errorf("huge pages are made again from %d on", at)
	}
}

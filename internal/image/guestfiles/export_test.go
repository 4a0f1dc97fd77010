// SPDX-License-Identifier: Apache-2.0

package guestfiles

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"net"
	"testing"
)

// WithExactHoles returns a Client for the same files in which every zero byte is a hole, as a hostile disk could have it.
func (c *Client) WithExactHoles(t *testing.T) (*Client, error) {
	ours, theirs := net.Pipe()
	t.Cleanup(func() { _ = ours.Close() })
	go func() {
		in, out := json.NewDecoder(theirs), bufio.NewWriter(theirs)
		for r, q := (reply{}), (request{}); r.send(out) == nil && in.Decode(&q) == nil; q = (request{}) {
			if r, _ = c.ask(q, nil); q.Op == opRanges { // the reply has the error
				r, _ = c.ask(request{Op: opRead, Path: q.Path, Length: maxRead}, nil)
				r.data, _ = binary.Append(nil, binary.LittleEndian, nonZero(r.data))
			}
		}
	}()
	return Connect(ours)
}

func nonZero(data []byte) (list []Range) {
	for i, b := range data {
		if b != 0 && i > 0 && data[i-1] != 0 {
			list[len(list)-1].Length++
		} else if b != 0 {
			list = append(list, Range{int64(i), 1})
		}
	}
	return list
}

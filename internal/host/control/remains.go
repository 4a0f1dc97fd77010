// SPDX-License-Identifier: Apache-2.0

package control

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"net"
	"time"

	"golang.org/x/sys/unix"

	"tandem/internal/machine/event"
)

// Remains are the descriptors of a copy that are of use after its end.
type Remains struct {
	Memory int            // see ram.RAM.File
	Taps   []RemainingTap // of a primary
}

// RemainingTap is the tap of one network card.
type RemainingTap struct {
	FD   int            `json:"-"`
	Slot event.DeviceID `json:"slot"`
	VLAN uint16         `json:"vlan,omitempty"`
}

// AskRemains gets the Remains of the copy at a socket, and a connection that ends with that copy. The caller closes
// both, and must check what the descriptors are.
func AskRemains(path string) (r Remains, conn *net.UnixConn, err error) {
	if conn, err = net.DialUnix("unix", nil, &net.UnixAddr{Name: path}); err != nil {
		return r, nil, err
	}
	_ = conn.SetDeadline(time.Now().Add(2 * time.Second))
	_, _ = io.WriteString(conn, "GET /remains HTTP/1.0\r\n\r\n") // the read fails too
	text, extra := make([]byte, 4096), make([]byte, unix.CmsgSpace(4*(1+event.MaxSlots)))
	n, extraLen, _, _, err := conn.ReadMsgUnix(text, extra)
	var fds []int
	if messages, _ := unix.ParseSocketControlMessage(extra[:max(extraLen, 0)]); len(messages) > 0 {
		fds, _ = unix.ParseUnixRights(&messages[0])
	}
	if err != nil || json.Unmarshal(text[:n], &r.Taps) != nil || len(fds) != 1+len(r.Taps) {
		for _, fd := range fds {
			_ = unix.Close(fd)
		}
		conn.Close()
		return Remains{}, nil, cmp.Or(err, ErrNoRemains)
	}
	r.Memory = fds[0]
	for i := range r.Taps {
		r.Taps[i].FD = fds[1+i]
	}
	_ = conn.SetDeadline(time.Time{})
	return r, conn, nil
}

// ErrNoRemains is the error of AskRemains for a copy that refuses.
var ErrNoRemains = errors.New("the copy has not sent its descriptors")

// PassOn gives the copy frames for replica.Replica.TakeRelayed.
func (c *Client) PassOn(batch []byte) error {
	return c.ask(&c.http, "frames", nil, bytes.NewReader(batch))
}

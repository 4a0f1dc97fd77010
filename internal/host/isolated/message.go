// SPDX-License-Identifier: Apache-2.0

package isolated

import (
	"encoding/binary"
	"errors"
	"io"
)

// message passes between a copy and its Network: a card's number, a length of four bytes, and a frame without offloads.
//
//	copy ◄── noCard, wiring ─── Network
//	     ─── announcements ──►
//	     ─── noCard ─────────►           it is ready
//	     ◄── noCard ──────────           all are
//	     ◄── frames ─────────►
type message struct {
	card byte
	data []byte
}

const (
	noCard     = 0xff
	maxMessage = 1 << 20
	maxFrames  = 1024 // that may wait in one queue
)

func (m message) write(to io.Writer) error {
	_, err := to.Write(append(binary.BigEndian.AppendUint32([]byte{m.card}, uint32(len(m.data))), m.data...))
	return err
}

func readMessage(from io.Reader) (message, error) {
	var head [5]byte
	if _, err := io.ReadFull(from, head[:]); err != nil {
		return message{}, err
	}
	size := binary.BigEndian.Uint32(head[1:])
	if size > maxMessage {
		return message{}, errors.New("a message on the copies' network is too long")
	}
	m := message{head[0], make([]byte, size)}
	_, err := io.ReadFull(from, m.data)
	return m, err
}

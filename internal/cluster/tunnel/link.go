// SPDX-License-Identifier: Apache-2.0

package tunnel

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"hash/maphash"
	"io"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/quic-go/quic-go"

	"tandem/internal/machine/packet"
)

const (
	aliveEvery = 500 * time.Millisecond
	// silentTime is how long a server may be silent before its link ends.
	silentTime = 3 * time.Second

	// packetSize is the UDP payload that fits into IPv6's least MTU. QUIC could find a larger one, but would not notice if the path
	// became narrower again. maxDatagram is a frame that fits into it.
	packetSize  = 1232
	maxDatagram = 1150

	// Frames beyond these limits are dropped, as a router would.
	maxDatagrams = 4096    // that wait for one server
	maxWaiting   = 1 << 20 // bytes in one lane

	lanes = 64
	// orderTime is how long a lane's small frames follow its large one into the stream. As datagrams they would overtake it, and TCP
	// would take it for lost.
	orderTime = 20 * time.Millisecond
)

var settings = &quic.Config{EnableDatagrams: true, KeepAlivePeriod: aliveEvery, MaxIdleTimeout: silentTime, HandshakeIdleTimeout: time.Second,
	InitialPacketSize: packetSize, DisablePathMTUDiscovery: true, MaxIncomingStreams: -1, MaxIncomingUniStreams: lanes}

// link is one connection with another server.
type link struct {
	*quic.Conn
	peer      Peer
	datagrams chan []byte
	lanes     [lanes]lane
}

// lane has the frames of the flows with some hash that wait for their stream. Each frame follows its length, in four bytes.
type lane struct {
	ready chan struct{}

	mu      sync.Mutex
	waiting []byte
	large   bool      // a large frame waits, or is being written
	written time.Time // the last large one
}

func newLink(conn *quic.Conn, peer Peer) *link {
	l := &link{Conn: conn, peer: peer, datagrams: make(chan []byte, maxDatagrams)}
	for i := range l.lanes {
		l.lanes[i].ready = make(chan struct{}, 1)
	}
	return l
}

var flowSeed = maphash.MakeSeed()

func laneOf(frame []byte) uint64 {
	var flow struct {
		from, to netip.Addr
		ports    [4]byte
	}
	p, _ := packetIn(frame)
	if flow.from, flow.to = p.From, p.To; p.Protocol == packet.TCP || p.Protocol == packet.UDP {
		copy(flow.ports[:], p.Payload())
	}
	return maphash.Comparable(flowSeed, flow) % lanes
}

// isBusy needs ln.mu.
func (ln *lane) isBusy() bool { return ln.large || time.Since(ln.written) < orderTime }

// send queues a copy of a frame. One goroutine calls it.
func (l *link) send(frame []byte) {
	ln, fits := &l.lanes[laneOf(frame)], len(frame) <= maxDatagram
	ln.mu.Lock()
	defer ln.mu.Unlock()
	switch {
	case fits && !ln.isBusy():
		if len(l.datagrams) < maxDatagrams {
			l.datagrams <- bytes.Clone(frame)
		}
	case len(ln.waiting) < maxWaiting:
		ln.waiting, ln.large = append(binary.BigEndian.AppendUint32(ln.waiting, uint32(len(frame))), frame...), ln.large || !fits
		if len(ln.ready) == 0 {
			ln.ready <- struct{}{}
		}
	}
}

// run carries frames until the connection fails. It calls deliver on several goroutines.
func (l *link) run(deliver func(frame []byte)) {
	var working sync.WaitGroup
	start := func(work func() error) { working.Go(func() { l.end(work().Error()) }) }
	start(l.sendDatagrams)
	start(func() error { return l.receiveDatagrams(deliver) })
	for i := range l.lanes {
		start(func() error { return l.sendStream(&l.lanes[i]) })
		start(func() error { return l.receiveStream(deliver) })
	}
	working.Wait()
}

func (l *link) end(why string) { _ = l.CloseWithError(0, why) } // it never fails

func (l *link) sendDatagrams() (err error) {
	for err == nil {
		select {
		case <-l.Context().Done():
			err = context.Cause(l.Context())
		case frame := <-l.datagrams:
			err = l.SendDatagram(frame)
		}
	}
	return err
}

func (l *link) sendStream(ln *lane) error {
	s, err := l.OpenUniStream() // the other server learns of it with its first frame
	for batch := []byte(nil); err == nil; {
		select {
		case <-l.Context().Done():
			return context.Cause(l.Context())
		case <-ln.ready:
		}
		ln.mu.Lock()
		batch, ln.waiting = ln.waiting, batch[:0]
		ln.mu.Unlock()
		_, err = s.Write(batch)
		ln.mu.Lock()
		if ln.large && len(ln.waiting) == 0 {
			ln.large, ln.written = false, time.Now()
		}
		ln.mu.Unlock()
	}
	return err
}

func (l *link) receiveDatagrams(deliver func([]byte)) error {
	for {
		frame, err := l.ReceiveDatagram(l.Context())
		if err != nil {
			return err
		}
		deliver(frame)
	}
}

func (l *link) receiveStream(deliver func([]byte)) error {
	s, err := l.AcceptUniStream(l.Context())
	if err != nil {
		return err
	}
	for in, frame, size := bufio.NewReader(s), []byte(nil), uint32(0); ; deliver(frame) {
		if err := binary.Read(in, binary.BigEndian, &size); err != nil {
			return err
		}
		if size > MaxFrame {
			return errors.New("a frame is too large")
		}
		frame = slices.Grow(frame[:0], int(size))[:size]
		if _, err := io.ReadFull(in, frame); err != nil {
			return err
		}
	}
}

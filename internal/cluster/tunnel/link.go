// SPDX-License-Identifier: Apache-2.0

// SPDX-License-Identifier: Apache-2.0

package tunnel

import (
	"bytes"
	"context"
	"errors"
	"hash/maphash"
	"io"
	"net/netip"
	"sync"
	"time"

	"github.com/quic-go/quic-go"

	"tandem/internal/machine/packet"
)

const (
	aliveEvery = 500 * time.Millisecond
	// silentTime is how long a server may be silent before its link ends.
	silentTime = 3 * time.Second

	// leastPacket is the UDP payload that every path must carry (RFC 9000 §14), and maxDatagram a frame that fits into it.
	leastPacket = 1200
	maxDatagram = 1100
	// maxQueued is how many frames of either size may wait for one server. Further ones are dropped, as a router would.
	maxQueued = 512
	// orderTime is how long a flow's small frames follow its large one into the streams. As datagrams they would overtake it, and TCP
	// would take it for lost.
	orderTime = 20 * time.Millisecond
)

var settings = &quic.Config{EnableDatagrams: true, KeepAlivePeriod: aliveEvery, MaxIdleTimeout: silentTime, HandshakeIdleTimeout: time.Second,
	InitialPacketSize: leastPacket, MaxIncomingStreams: -1, MaxIncomingUniStreams: 4096, InitialStreamReceiveWindow: MaxFrame,
	InitialConnectionReceiveWindow: 8 << 20}

// link is one connection with another server.
type link struct {
	*quic.Conn
	peer         Peer
	small, large chan []byte
	streamed     [256]time.Time // when the flows with some hash have last had a large frame
}

func newLink(conn *quic.Conn, peer Peer) *link {
	return &link{Conn: conn, peer: peer, small: make(chan []byte, maxQueued), large: make(chan []byte, maxQueued)}
}

var flowSeed = maphash.MakeSeed()

func flowOf(frame []byte) uint8 {
	var flow struct {
		from, to netip.Addr
		ports    [4]byte
	}
	p, _ := packetIn(frame)
	if flow.from, flow.to = p.From, p.To; p.Protocol == packet.TCP || p.Protocol == packet.UDP {
		copy(flow.ports[:], p.Payload())
	}
	return uint8(maphash.Comparable(flowSeed, flow))
}

// send queues a copy of a frame. One goroutine calls it.
func (l *link) send(frame []byte) {
	queue, streamed := l.large, &l.streamed[flowOf(frame)]
	if len(frame) > maxDatagram {
		*streamed = time.Now()
	} else if time.Since(*streamed) > orderTime {
		queue = l.small
	}
	if len(queue) < cap(queue) {
		queue <- bytes.Clone(frame)
	}
}

// run carries frames until the connection fails. It calls deliver on two goroutines.
func (l *link) run(deliver func(frame []byte)) {
	var working sync.WaitGroup
	for _, work := range []func() error{
		func() error { return l.drain(l.small, l.SendDatagram) },
		func() error { return l.drain(l.large, l.sendStream) },
		func() error { return l.receiveDatagrams(deliver) },
		func() error { return l.receiveStreams(deliver) },
	} {
		working.Go(func() { l.end(work().Error()) })
	}
	working.Wait()
}

func (l *link) end(why string) { _ = l.CloseWithError(0, why) } // it never fails

func (l *link) drain(queue <-chan []byte, send func([]byte) error) error {
	for {
		select {
		case <-l.Context().Done():
			return context.Cause(l.Context())
		case frame := <-queue:
			if err := send(frame); err != nil {
				return err
			}
		}
	}
}

func (l *link) sendStream(frame []byte) error {
	s, err := l.OpenUniStreamSync(l.Context())
	if err != nil {
		return err
	}
	err = s.SetWriteDeadline(time.Now().Add(silentTime))
	_, failed := s.Write(frame)
	return errors.Join(err, failed, s.Close())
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

// receiveStreams delivers the large frames in their order. One that does not arrive ends the connection: the path may have become
// too narrow for its packets, and only a new connection measures it again.
func (l *link) receiveStreams(deliver func([]byte)) error {
	for frame := new(bytes.Buffer); ; frame.Reset() {
		s, err := l.AcceptUniStream(l.Context())
		if err != nil {
			return err
		}
		err = s.SetReadDeadline(time.Now().Add(silentTime))
		if _, failed := frame.ReadFrom(io.LimitReader(s, MaxFrame+1)); err != nil || failed != nil {
			return errors.Join(err, failed)
		}
		if frame.Len() > MaxFrame {
			return errors.New("a frame is too large")
		}
		deliver(frame.Bytes())
	}
}

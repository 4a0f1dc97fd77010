// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"bufio"
	"context"
	"encoding/binary"
	"io"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/tunnel"
)

// Release 0.11 has no tunnel process. So while a server runs that release, the daemons carry the frames themselves, as it does.
//
// Each server sends each other server one HTTP request, whose endless response streams the frames that are meant for the
// requester. Each frame is preceded by its length in four bytes, and an empty frame is a keepalive. The connection is TCP, so a
// packet of any size fits.
const (
	PeerRoute = "packets"

	aliveEvery = 500 * time.Millisecond
	// silentTime is how long a server may be silent before the answers of its clients leave by this server's own uplink.
	silentTime  = 3 * time.Second
	redialPause = 200 * time.Millisecond
	// maxQueued is how many bytes may wait for one server. Further frames are dropped, as a router would.
	maxQueued = 4 << 20
)

// passOn sends the frames that arrive at the tunnel endpoint to the servers that need them.
func (e *Ingress) passOn() {
	for buffer := make([]byte, tunnel.MaxFrame); ; {
		n, err := e.dataPath.Read(buffer)
		if err != nil {
			return
		}
		e.guests.Load().Dispatch(buffer[:n], &e.links, e.dataPath)
	}
}

// links are the streams' ends at this server.
type links struct {
	mu     sync.Mutex
	queues map[string]*queue    // by the server that reads it
	heard  map[string]time.Time // when a server has last sent something
}

// queue holds the frames for one server, as they go over the connection.
type queue struct {
	waiting []byte
	ready   chan struct{}
}

// Send implements tunnel.Links.
func (l *links) Send(frame []byte, chosen func(server string) bool) (found bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for server, q := range l.queues {
		if !l.heardLately(server) || !chosen(server) {
			continue
		}
		found = true
		if len(q.waiting) < maxQueued {
			q.waiting = append(binary.BigEndian.AppendUint32(q.waiting, uint32(len(frame))), frame...)
		}
		select {
		case q.ready <- struct{}{}:
		default:
		}
	}
	return found
}

// heardLately needs l.mu.
func (l *links) heardLately(server string) bool { return time.Since(l.heard[server]) < silentTime }

func (l *links) connected() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.DeleteFunc(slices.Collect(maps.Keys(l.queues)), func(server string) bool { return !l.heardLately(server) })
}

// open replaces the queue of a server.
func (l *links) open(server string) *queue {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.queues == nil {
		l.queues = map[string]*queue{}
	}
	l.queues[server] = &queue{ready: make(chan struct{}, 1)}
	return l.queues[server]
}

func (l *links) close(server string, q *queue) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.queues[server] == q {
		delete(l.queues, server)
	}
}

// take exchanges a queue's bytes for an empty buffer.
func (l *links) take(q *queue, spare []byte) (waiting []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	waiting, q.waiting = q.waiting, spare[:0]
	return waiting
}

func (l *links) hear(server string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.heard == nil {
		l.heard = map[string]time.Time{}
	}
	l.heard[server] = time.Now()
}

// Serve streams frames to another server, for as long as that server is in the cluster and reads them.
func (e *Ingress) Serve(w http.ResponseWriter, r *http.Request) {
	peer, err := e.peers.Admitted(r.TLS)
	if err == nil && peer.Witness {
		err = api.Failf(http.StatusForbidden, "a witness gets no packets of guests")
	}
	if err != nil {
		api.Tell(w, err)
		return
	}
	q := e.links.open(peer.Name)
	defer e.links.close(peer.Name, q)
	out, alive := http.NewResponseController(w), time.NewTicker(aliveEvery)
	defer alive.Stop()
	batch := make([]byte, 4) // a keepalive
	for err == nil {
		if err = out.SetWriteDeadline(time.Now().Add(silentTime)); err == nil {
			_, _ = w.Write(batch) // Flush returns the error
			err = out.Flush()
		}
		select {
		case <-r.Context().Done():
			return
		case <-q.ready:
			batch = e.links.take(q, batch)
		case <-alive.C:
			batch = append(batch[:0], 0, 0, 0, 0)
			if err == nil {
				_, err = e.peers.Admitted(r.TLS)
			}
		}
	}
}

// dialer keeps receiving the frames of one other server.
type dialer struct {
	address string
	stop    context.CancelFunc
}

func (e *Ingress) keepDialers(ctx context.Context, others []client.Node) {
	for server, d := range e.dialers {
		if !slices.ContainsFunc(others, func(h client.Node) bool { return h.Name == server && h.Join == d.address }) {
			d.stop()
			delete(e.dialers, server)
		}
	}
	for _, peer := range others {
		if _, dials := e.dialers[peer.Name]; dials {
			continue
		}
		ctx, stop := context.WithCancel(context.WithoutCancel(ctx))
		e.dialers[peer.Name] = dialer{peer.Join, stop}
		e.working.Go(func() {
			for ctx.Err() == nil {
				e.receive(ctx, peer)
				select {
				case <-ctx.Done():
				case <-time.After(redialPause):
				}
			}
		})
	}
}

// receive writes a server's frames to the tunnel endpoint until the connection fails. It reports no error, because the status has its own
// test of the links between servers.
func (e *Ingress) receive(ctx context.Context, peer client.Node) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	silence := time.AfterFunc(silentTime, cancel)
	defer silence.Stop()
	body, err := e.peers.OpenPeerStream(ctx, peer, PeerRoute)
	if err != nil {
		return
	}
	defer body.Close()
	in, buffer := bufio.NewReaderSize(body, 64<<10), make([]byte, tunnel.MaxFrame)
	for {
		if _, err := io.ReadFull(in, buffer[:4]); err != nil {
			return
		}
		size := binary.BigEndian.Uint32(buffer)
		if size > tunnel.MaxFrame {
			return
		}
		if _, err := io.ReadFull(in, buffer[:size]); err != nil {
			return
		}
		silence.Reset(silentTime)
		e.links.hear(peer.Name)
		e.guests.Load().Deliver(buffer[:size], e.dataPath)
	}
}

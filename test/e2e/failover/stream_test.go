// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package failover

import (
	"bytes"
	"context"
	endian "encoding/binary"
	"fmt"
	"io"
	"net"
	"sync"
	"time"
)

// arrivals notes when a client has got its answers.
type arrivals struct {
	last    time.Time
	longest time.Duration
}

func (a *arrivals) note() {
	if !a.last.IsZero() {
		a.longest = max(a.longest, time.Since(a.last))
	}
	a.last = time.Now()
}

// streamResult is what has become of numbered datagrams that a guest echoes.
type streamResult struct {
	arrivals
	sent, lost, doubled int
}

// streamRTP sends RTP packets with 20 ms of G.711 at a fixed rate until ctx ends, and counts their echoes.
func streamRTP(ctx context.Context, conn net.Conn, every time.Duration) (r streamResult) {
	defer conn.Close()
	echoes := map[uint32]int{}
	var reader sync.WaitGroup
	reader.Go(func() {
		for b := make([]byte, 200); ; {
			if _, err := conn.Read(b); err != nil {
				return
			}
			echoes[endian.BigEndian.Uint32(b[4:])/160]++
			r.note()
		}
	})
	packet := append([]byte{0x80}, make([]byte, 11+160)...)
	for began := time.Now(); ctx.Err() == nil; time.Sleep(time.Duration(r.sent)*every - time.Since(began)) {
		endian.BigEndian.PutUint16(packet[2:], uint16(r.sent))
		endian.BigEndian.PutUint32(packet[4:], uint32(160*r.sent))
		_, _ = conn.Write(packet) // it then counts as lost
		r.sent++
	}
	_ = conn.SetReadDeadline(time.Now().Add(2 * time.Second))
	reader.Wait()
	r.lost = r.sent - len(echoes)
	for _, n := range echoes {
		r.doubled += n - 1
	}
	return r
}

// pollModbus writes a holding register every 10 ms until ctx ends. The answer to that function repeats the request.
func pollModbus(ctx context.Context, conn net.Conn) (a arrivals, _ error) {
	for n, tick := 0, time.Tick(10*time.Millisecond); ctx.Err() == nil; n++ {
		<-tick
		request, answer := []byte{byte(n >> 8), byte(n), 0, 0, 0, 6, 1, 6, 0, 1, byte(n >> 8), byte(n)}, make([]byte, 12)
		_ = conn.SetDeadline(time.Now().Add(time.Minute))
		_, err := conn.Write(request)
		if err == nil {
			_, err = io.ReadFull(conn, answer)
		}
		if err != nil {
			return a, err
		}
		if !bytes.Equal(request, answer) {
			return a, fmt.Errorf("the answer to %x is %x", request, answer)
		}
		a.note()
	}
	return a, nil
}

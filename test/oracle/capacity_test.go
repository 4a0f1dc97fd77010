// SPDX-License-Identifier: Apache-2.0

package oracle

import (
	"bytes"
	"errors"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"tandem/internal/core/drops"
)

// newSocket makes a TCP socket that blocks, for no longer than patience.
func newSocket() int {
	fd, limit := must(unix.Socket(unix.AF_INET, unix.SOCK_STREAM, 0)), unix.NsecToTimeval(int64(patience))
	check(errors.Join(unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &limit), unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_SNDTIMEO, &limit)))
	return fd
}

// receive returns fewer bytes if the connection ends.
func receive(fd, size int) []byte {
	b := make([]byte, size)
	n, _, err := unix.Recvfrom(fd, b, unix.MSG_WAITALL)
	check(err)
	return b[:n]
}

// message is what a connection carries in each direction. A few carry much.
func message(n int) []byte {
	if n%1000 == 0 {
		return bytes.Repeat([]byte{byte(n / 1000), 1, 2}, 300_000)
	}
	return []byte{byte(n), byte(n >> 8)}
}

// The NAT holds 16,384 connections, counts what it refuses, and frees those that the guest has given up although their peers never close.
func TestFullNAT(t *testing.T) {
	const room, ports = 16384, 4 // Linux is slow to find a source port when half of them are taken
	if !isolated(t, "nft") {
		return
	}
	var files unix.Rlimit
	if check(unix.Getrlimit(unix.RLIMIT_NOFILE, &files)); files.Cur < room+1000 {
		t.Fatalf("a process may open only %d files: raise the limit with ulimit -n", files.Cur)
	}
	s := newSite(t)
	for _, m := range []*machine{s.ours, s.world} {
		m.do(func() { check(unix.Unshare(unix.CLONE_FILES)) }) // so each may open as many as the NAT
	}
	idle := openFiles()
	service := func(n int) unix.Sockaddr { return &unix.SockaddrInet4{Addr: worldIP.As4(), Port: 80 + n%ports} }
	var listeners, clients, servers []int
	s.world.do(func() {
		for n := range ports {
			listeners = append(listeners, newSocket())
			check(errors.Join(unix.Bind(listeners[n], service(n)), unix.Listen(listeners[n], 100)))
		}
	})
	connect := func(n int) (err error) {
		s.ours.do(func() {
			clients = append(clients, newSocket())
			err = unix.Connect(clients[len(clients)-1], service(n))
		})
		return err
	}
	for n := range room {
		check(connect(n))
		s.world.do(func() {
			fd, _, err := unix.Accept(listeners[n%ports])
			servers = append(servers, must(fd, err))
		})
	}
	err := connect(0)
	s.mu.Lock()
	counted := s.dropped.Totals()
	s.mu.Unlock()
	if !errors.Is(err, unix.ECONNREFUSED) || len(counted) != 1 || counted[0].Reason != drops.NATFull || counted[0].Last.To.Addr() != worldIP {
		t.Errorf("one more connection gets %v, and the counts are %v", err, counted)
	}

	var serving sync.WaitGroup
	serving.Go(func() {
		s.world.do(func() {
			for n, fd := range servers {
				must(unix.Write(fd, receive(fd, len(message(n))+1)))
			}
		})
	})
	s.ours.do(func() {
		for n, fd := range clients[:room] {
			must(unix.Write(fd, message(n)))
			if check(unix.Shutdown(fd, unix.SHUT_WR)); !bytes.Equal(receive(fd, len(message(n))), message(n)) {
				t.Errorf("the echo differs on connection %d", n)
			}
			check(errors.Join(unix.SetsockoptLinger(fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1}), unix.Close(fd)))
		}
	})
	serving.Wait()
	for end := time.Now().Add(3 * time.Minute); openFiles() > idle; time.Sleep(100 * time.Millisecond) { // a keepalive finds those whose reset was ignored
		if time.Now().After(end) {
			t.Fatalf("the NAT keeps %d connections", openFiles()-idle)
		}
	}
	check(connect(0))
}

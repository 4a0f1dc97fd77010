// SPDX-License-Identifier: Apache-2.0

// Package origin gives a replica the blocks that its arriving disks lack (package filedisk).
//
// The replica has neither the archive's key nor its credentials, so it asks its daemon, as the copies of archive open do. The
// daemon opens some connections through the replica's control socket. Each carries one request at a time:
//
//	daemon ── a byte ──► replica;  then again and again:  replica ── Request ──► daemon ── reply, and perhaps data ──► replica
package origin

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"

	"tandem/internal/services/filedisk"
)

// Connections is how many a daemon keeps open to a replica.
const Connections = filedisk.Sweeps + filedisk.Waits

// Request asks for a span of a disk.
type Request struct {
	Disk [12]byte // the ID of a replicated disk
	filedisk.Span
	Urgent bool
}

// reply is followed by the span's data if both fields are zero.
type reply struct {
	Failed bool
	Zeros  uint64
}

// Answer is the daemon's end of a connection. It calls fetch, which is like filedisk.Origin.Fetch, until the connection fails.
func Answer(conn io.ReadWriter, fetch func(Request) (data []byte, zeros uint64, err error)) error {
	_, err := conn.Write([]byte{0})
	for err == nil {
		var q Request
		if err := binary.Read(conn, binary.LittleEndian, &q); err != nil {
			return err
		}
		if q.End <= q.Start || q.End-q.Start > filedisk.MaxFetch {
			return errors.New("the replica has asked for an invalid span")
		}
		data, zeros, failure := fetch(q)
		if err = binary.Write(conn, binary.LittleEndian, reply{failure != nil, zeros}); err == nil && failure == nil && zeros == 0 {
			_, err = conn.Write(data)
		}
	}
	return err
}

// Port is the replica's end.
type Port struct {
	idle     chan net.Conn
	sweeping chan struct{} // a semaphore, which leaves connections for urgent requests
}

// NewPort returns a Port without connections.
func NewPort() *Port {
	return &Port{idle: make(chan net.Conn, Connections), sweeping: make(chan struct{}, filedisk.Sweeps)}
}

// Serve takes a new connection.
func (p *Port) Serve(conn net.Conn) {
	if _, err := conn.Read(make([]byte, 1)); err != nil {
		conn.Close()
		return
	}
	p.keep(conn)
}

// keep makes a connection idle. If there are too many, the oldest is that of an earlier daemon.
func (p *Port) keep(conn net.Conn) {
	for {
		select {
		case p.idle <- conn:
			return
		default:
		}
		select {
		case old := <-p.idle:
			old.Close()
		default:
		}
	}
}

// Of returns the origin of the replicated disk with an ID.
func (p *Port) Of(id string) filedisk.Origin {
	d := disk{port: p}
	copy(d.id[:], id)
	return d
}

type disk struct {
	port *Port
	id   [12]byte
}

var errFailed = errors.New("the daemon can't read the archive")

// Fetch implements filedisk.Origin. It waits while no daemon is connected.
func (d disk) Fetch(ctx context.Context, s filedisk.Span, urgent bool) ([]byte, uint64, error) {
	if !urgent {
		select {
		case d.port.sweeping <- struct{}{}:
			defer func() { <-d.port.sweeping }()
		case <-ctx.Done():
			return nil, 0, ctx.Err()
		}
	}
	for {
		var conn net.Conn
		select {
		case conn = <-d.port.idle:
		case <-ctx.Done():
			return nil, 0, ctx.Err()
		}
		r, data, err := ask(ctx, conn, Request{d.id, s, urgent})
		if err != nil {
			conn.Close()
			continue
		}
		if d.port.keep(conn); r.Failed {
			err = errFailed
		}
		return data, r.Zeros, err
	}
}

func ask(ctx context.Context, conn net.Conn, q Request) (r reply, data []byte, err error) {
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if err = binary.Write(conn, binary.LittleEndian, q); err == nil {
		err = binary.Read(conn, binary.LittleEndian, &r)
	}
	if err == nil && r == (reply{}) {
		data = make([]byte, q.End-q.Start)
		_, err = io.ReadFull(conn, data)
	}
	return r, data, err
}

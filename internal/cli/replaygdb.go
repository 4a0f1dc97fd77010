// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"runtime/debug"
	"strings"
	"syscall"

	"tandem/internal/base/loopback"
	"tandem/internal/core/replay/gdb"
	"tandem/internal/core/replay/travel"
)

// travelMemory is what a recording's past may take of this host's memory, about.
const travelMemory = 1 << 30

// leanPast is how much the heap may grow until it is collected, in percent: nearly all of it
// is pages of the past, which are looked at by nobody and cost a collection nothing.
const leanPast = 15

// debugFile serves debuggers, one at a time, until one kills the machine or ctx ends.
func debugFile(ctx context.Context, path, addr string, use *engine, out, console io.Writer) error {
	if strings.HasPrefix(addr, ":") {
		addr = "127.0.0.1" + addr
	}
	if reachesOtherHosts(addr) {
		return usageError{fmt.Errorf("--gdb %s would show the guest's memory to other hosts: give :PORT, and reach it with ssh -L PORT:127.0.0.1:PORT", addr)}
	}
	umask := syscall.Umask(0o177) // for a Unix socket
	ln, err := listen(addr)
	if syscall.Umask(umask); err != nil {
		return errors.New(strings.Replace(err.Error(), "--listen", "--gdb", 1))
	}
	ln = loopback.Private(ln, os.Stderr, nil)
	defer context.AfterFunc(ctx, func() { ln.Close() })()
	defer ln.Close()
	trip, end, err := openTrip(path, use)
	if err != nil {
		return fmt.Errorf("recording %s: %w", path, err)
	}
	defer end()
	trip.Console.Heard = func(b []byte) { _, _ = console.Write(b) }
	fmt.Fprintf(out, "gdb: target remote %s\n", ln.Addr())
	return serveDebuggers(ctx, ln, trip)
}

// openTrip makes the machine of a recording and begins at its start. end gives back file and
// memory.
func openTrip(path string, use *engine) (trip *travel.Trip, end func(), err error) {
	f, size, err := openRecording(path)
	if err != nil {
		return nil, nil, err
	}
	end = func() { f.Close() }
	defer func() {
		if err != nil {
			end()
		}
	}()
	r, err := travel.Open(f, size)
	if err != nil {
		return nil, nil, err
	}
	m, memory, err := use.recorded(r.Description, r.Snapshot)
	if err != nil {
		return nil, nil, err
	}
	end = func() { memory.Close(); f.Close() }
	debug.SetGCPercent(leanPast)
	trip, err = travel.New(r, m, travelMemory)
	return trip, end, err
}

// serveDebuggers lets in one client at a time and hangs up on others.
func serveDebuggers(ctx context.Context, ln net.Listener, trip *travel.Trip) error {
	clients, free := make(chan net.Conn), make(chan struct{}, 1)
	free <- struct{}{}
	go func() {
		defer close(clients)
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			select {
			case <-free:
				clients <- c
			default:
				c.Close()
			}
		}
	}()
	for conn := range clients {
		c := newDebugger(conn)
		hangUp := context.AfterFunc(ctx, func() { conn.Close() })
		trip.Interrupted = c.interrupted
		killed, err := gdb.Serve(c, trip)
		hangUp()
		c.close()
		if err != nil && ctx.Err() == nil {
			diagnostics().Info("closed the connection to a debugger", "err", err)
		}
		if killed {
			ln.Close()
			return nil
		}
		free <- struct{}{}
	}
	return nil
}

// debugger is a client's connection, read by a goroutine of its own, so that an interrupt is
// seen while the machine runs.
type debugger struct {
	net.Conn
	read chan []byte
	left []byte
}

func newDebugger(c net.Conn) *debugger {
	d := &debugger{Conn: c, read: make(chan []byte)}
	go func() {
		defer close(d.read)
		for {
			b := make([]byte, 4096)
			n, err := c.Read(b)
			if n > 0 {
				d.read <- b[:n]
			}
			if err != nil {
				return
			}
		}
	}()
	return d
}

// close hangs up, and waits until nobody reads any more.
func (d *debugger) close() {
	d.Conn.Close()
	for range d.read {
	}
}

// ReadByte implements io.ByteReader.
func (d *debugger) ReadByte() (byte, error) {
	for len(d.left) == 0 {
		more, ok := <-d.read
		if !ok {
			return 0, io.EOF
		}
		d.left = more
	}
	b := d.left[0]
	d.left = d.left[1:]
	return b, nil
}

// interrupted reports whether the client has sent an interrupt (byte 3), or has gone.
func (d *debugger) interrupted() bool {
	select {
	case more, ok := <-d.read:
		if !ok {
			return true
		}
		d.left = append(d.left, more...)
	default:
	}
	i := bytes.IndexByte(d.left, 3)
	d.left = d.left[i+1:]
	return i >= 0
}

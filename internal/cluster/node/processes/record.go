// SPDX-License-Identifier: Apache-2.0

package processes

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"os/exec"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/local"
	"tandem/internal/core/ft"
	"tandem/internal/core/replay"
	"tandem/internal/host"
)

// A recording takes the same way from host to host as the console, and needs the same rights. The passive
// follower that makes it runs on the primary's host, so the VM's certificate stays there.

// RingOf returns the parameter ring of a request for a recording, or 0 if there is none.
func RingOf(query url.Values) (time.Duration, error) {
	ring, err := time.ParseDuration(cmp.Or(query.Get("ring"), "0"))
	if err != nil || client.CheckRing(ring) != nil {
		return 0, api.Failf(http.StatusBadRequest, "ring must be a duration of at least 1s, for instance 10m")
	}
	return ring, nil
}

// RecordingHere starts a recorder for a primary on this host. The recorder ends when the connection is closed.
func (tb *Table) RecordingHere(_ context.Context, name string, query url.Values) (net.Conn, error) {
	ring, err := RingOf(query)
	if err != nil {
		return nil, err
	}
	p, err := tb.PrimaryHere(name)
	if err != nil {
		return nil, err
	}
	if p.Status.Checkpoints != nil {
		return nil, api.Refuse("%s", replay.NotOnKVM)
	}
	memory, err := tb.roomForRecorder(p)
	if err != nil {
		return nil, err
	}
	program, err := tb.local.OwnProgram()
	if err != nil {
		return nil, err
	}
	owner := fmt.Sprintf("recorder-%08x", rand.Uint32())
	cmd := exec.Command(program, "replica", "recorder", "--name", p.VM, "--owner", owner, "--dial", p.Address, "--tls", p.file("tls"),
		"--primary-control", p.file("control.sock"), "--ring", ring.String(), "--confine", cmp.Or(tb.local.Confine, "auto"))
	cmd.Args[0] = tb.local.Executable
	conn, err := tb.startRecorder(cmd, tb.local.Account.OwnerOf(tb.local.Folder(p.VM)), owner, memory)
	if err != nil {
		return nil, fmt.Errorf("start the recorder of %s: %w", p.VM, err)
	}
	return conn, nil
}

// roomForRecorder returns the size of a primary's guest, if the primary and this host can take another copy of it.
func (tb *Table) roomForRecorder(p Replica) (memory int64, err error) {
	recorders, memory := len(p.Status.Passive), int64(p.Status.Memory)
	if recorders >= ft.MaxPassive {
		return 0, api.Failf(http.StatusConflict, "%s has %d recorders already, which is the limit: stop one of them", p.VM, recorders)
	}
	memory = max(memory, tb.records.Newest().States[p.VM].Memory) // the status has the balloon's target
	if free, err := host.MemInfo("MemAvailable"); err == nil && free < memory {
		return 0, api.Failf(http.StatusConflict, "a recorder of %s needs %d MiB on %s, which has %d MiB available: move the VM to a host with more free memory",
			p.VM, memory>>20, tb.records.Self(), free>>20)
	}
	return memory, nil
}

// startRecorder runs a recorder, and returns the other end of its standard input.
func (tb *Table) startRecorder(cmd *exec.Cmd, user *local.Account, owner string, memory int64) (net.Conn, error) {
	ours, theirs, err := host.SocketPair()
	if err != nil {
		return nil, err
	}
	defer ours.Close()
	defer theirs.Close()
	conn, err := net.FileConn(ours)
	if err != nil {
		return nil, err
	}
	stderr := &firstBytes{}
	cmd.Stdin, cmd.Stderr = theirs, stderr
	if err := tb.startExtra(cmd, user, owner, memory, ""); err != nil {
		conn.Close()
		return nil, err
	}
	go func() {
		if err := cmd.Wait(); err != nil {
			tb.local.Log.Info("a recorder has ended", "owner", owner, "err", err, "output", string(*stderr))
		}
		tb.limits.remove(owner)
	}()
	return conn, nil
}

// firstBytes keeps the beginning of what a process prints.
type firstBytes []byte

// Write implements io.Writer.
func (f *firstBytes) Write(b []byte) (int, error) {
	*f = append(*f, b[:min(len(b), 4096-len(*f))]...)
	return len(b), nil
}

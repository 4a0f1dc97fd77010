// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"tandem/api"
	"tandem/ft"
	"tandem/host"
	"tandem/registry"
)

// A recording takes the same way from host to host as the console, and needs the same rights. The passive
// follower that makes it runs on the primary's host, so the VM's certificate stays there.

// CheckRing refuses a period that a ring cannot have. Zero stands for no ring.
func CheckRing(ring time.Duration) error {
	if ring != 0 && ring < time.Second {
		return errors.New("a ring must be at least 1s long, for instance 10m")
	}
	return nil
}

// getRecording joins a client with a new recorder of a VM.
func (n *Node) getRecording(w http.ResponseWriter, r *http.Request) {
	n.join(w, r, func() (net.Conn, error) {
		if _, err := ringOf(r); err != nil {
			return nil, err
		}
		conn, err := n.openStream(r, "recording", n.recordingHere)
		if err != nil && strings.HasPrefix(err.Error(), "404") { // the status line of a daemon that lacks the route
			return nil, api.Failf(http.StatusConflict, "the primary's host runs a release of tandem that cannot record: upgrade that host, or move the VM")
		}
		if err != nil {
			return nil, err
		}
		n.opt.Log.Info("started a recorder", "vm", r.PathValue("name"), "by", api.Who(r).String())
		if c, err := n.connected(); err == nil {
			n.asked(r, c, r.PathValue("name"), 0, "record the guest's memory and input")
		}
		return conn, nil
	})
}

func ringOf(r *http.Request) (time.Duration, error) {
	ring, err := time.ParseDuration(cmp.Or(r.URL.Query().Get("ring"), "0"))
	if err != nil || CheckRing(ring) != nil {
		return 0, api.Failf(http.StatusBadRequest, "ring must be a duration of at least 1s, for instance 10m")
	}
	return ring, nil
}

// recordingHere starts a recorder for a primary on this host. The recorder ends when the connection is closed.
func (n *Node) recordingHere(r *http.Request) (net.Conn, error) {
	ring, err := ringOf(r)
	if err != nil {
		return nil, err
	}
	p, err := n.primaryHere(r.PathValue("name"))
	if err != nil {
		return nil, err
	}
	memory, err := n.roomForRecorder(p)
	if err != nil {
		return nil, err
	}
	program, err := n.ownProgram()
	if err != nil {
		return nil, err
	}
	owner := fmt.Sprintf("recorder-%08x", rand.Uint32())
	cmd := exec.Command(program, "replica", "recorder", "--name", p.VM, "--owner", owner, "--dial", p.Address, "--tls", p.file("tls"),
		"--primary-control", p.file("control.sock"), "--ring", ring.String(), "--confine", cmp.Or(n.opt.Confine, "auto"))
	cmd.Args[0] = n.opt.Executable
	conn, err := n.startRecorder(cmd, owner, memory)
	if err != nil {
		return nil, fmt.Errorf("start the recorder of %s: %w", p.VM, err)
	}
	return conn, nil
}

// roomForRecorder returns the size of a primary's guest, if the primary and this host can take another copy of it.
func (n *Node) roomForRecorder(p *process) (memory int64, err error) {
	n.mu.Lock()
	recorders, memory := len(p.status.Passive), int64(p.status.Memory)
	n.mu.Unlock()
	if recorders >= ft.MaxPassive {
		return 0, api.Failf(http.StatusConflict, "%s has %d recorders already, which is the limit: stop one of them", p.VM, recorders)
	}
	memory = max(memory, n.newest().States[p.VM].Memory) // the status has the balloon's target
	if free, err := host.MemInfo("MemAvailable"); err == nil && free < memory {
		return 0, api.Failf(http.StatusConflict, "a recorder of %s needs %d MiB on %s, which has %d MiB available: move the VM to a host with more free memory",
			p.VM, memory>>20, n.set.Name, free>>20)
	}
	return memory, nil
}

// startRecorder runs a recorder with the user and the limits of a replica, and returns the other end of its standard input.
func (n *Node) startRecorder(cmd *exec.Cmd, owner string, memory int64) (net.Conn, error) {
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	ours, theirs := os.NewFile(uintptr(pair[0]), owner), os.NewFile(uintptr(pair[1]), owner)
	defer ours.Close()
	defer theirs.Close()
	conn, err := net.FileConn(ours)
	if err != nil {
		return nil, err
	}
	group, err := n.limits.open(owner, memory)
	if err != nil {
		n.opt.Log.Warn("cannot limit the recorder's memory, so it runs without a limit", "err", err)
	}
	defer group.Close()
	said := &firstBytes{}
	cmd.Stdin, cmd.Stderr, cmd.SysProcAttr = theirs, said, n.account.attributes(group, registry.Spec{})
	if err := cmd.Start(); err != nil {
		conn.Close()
		n.limits.remove(owner)
		return nil, err
	}
	// If the host runs out of memory, the kernel must choose the recorder and not a VM.
	if err := os.WriteFile(fmt.Sprintf("/proc/%d/oom_score_adj", cmd.Process.Pid), []byte("1000"), 0); err != nil {
		n.opt.Log.Warn("cannot make the recorder the first process to be killed if memory runs out", "err", err)
	}
	go func() {
		if err := cmd.Wait(); err != nil {
			n.opt.Log.Info("a recorder has ended", "owner", owner, "err", err, "output", string(*said))
		}
		n.limits.remove(owner)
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

// Record starts a recorder of a VM, and returns its stream (process.Flight). ring is 0 or the period of a ring.
func (c *Client) Record(ctx context.Context, name string, ring time.Duration) (net.Conn, error) {
	return c.upgrade(ctx, "/v1/vms/"+url.PathEscape(name)+"/recording?ring="+ring.String())
}

// SPDX-License-Identifier: Apache-2.0

package control

import (
	"errors"
	"fmt"
	"net"
	"os"
	"regexp"
	"slices"
	"strconv"

	"tandem/client"
	"tandem/internal/base/loopback"
)

// A VM of tandem run has no control socket. It offers its screen on an abstract Unix socket, which
// leaves no file behind and needs no directory that the sandbox may write to. Such a socket has no
// permissions, so each end checks who is at the other.

// RunSocket returns the address of the socket of the tandem run with a process ID.
func RunSocket(pid int) string { return "@tandem-screen-" + strconv.Itoa(pid) }

// connectRun connects to the socket of a process, and returns the user who runs that process.
func connectRun(pid int) (conn net.Conn, uid int, err error) {
	if conn, err = net.Dial("unix", RunSocket(pid)); err != nil {
		return nil, 0, err
	}
	peer, err := loopback.PeerOf(conn)
	if err == nil && int(peer.Pid) != pid {
		err = errors.New("another process has its socket")
	}
	if err != nil {
		conn.Close()
		return nil, 0, err
	}
	return conn, int(peer.Uid), nil
}

// DialRun opens a stream of the screen of the tandem run with a process ID.
func DialRun(pid int) (net.Conn, error) {
	conn, err := dialOwnRun(pid)
	if err != nil {
		return nil, err
	}
	return client.Upgrade(conn, "/screen")
}

// dialOwnRun connects to a tandem run that this user may control.
func dialOwnRun(pid int) (net.Conn, error) {
	conn, uid, err := connectRun(pid)
	if err != nil {
		return nil, fmt.Errorf("process %d is not a running tandem run with a screen: only a VM that boots through firmware (--firmware uefi or bios) has one", pid)
	}
	if me := os.Geteuid(); me != 0 && me != uid {
		conn.Close()
		return nil, fmt.Errorf("process %d belongs to another user: run this command as that user, or as root", pid)
	}
	return conn, nil
}

// Runs returns the process IDs of this user's tandem runs that have a screen.
func Runs() (pids []int) {
	sockets, _ := os.ReadFile("/proc/net/unix") // without it, none are found
	for _, m := range regexp.MustCompile(`(?m) @tandem-screen-(\d+)$`).FindAllSubmatch(sockets, -1) {
		pid, _ := strconv.Atoi(string(m[1]))
		if slices.Contains(pids, pid) {
			continue
		}
		if conn, uid, err := connectRun(pid); err == nil {
			conn.Close()
			if uid == os.Geteuid() {
				pids = append(pids, pid)
			}
		}
	}
	slices.Sort(pids)
	return pids
}

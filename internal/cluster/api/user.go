// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"fmt"
	"math"
	"net"
	"os"
	"os/user"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

type peerKey struct{}

// WithPeer is the ConnContext of the socket's server. It remembers which process has connected.
func WithPeer(ctx context.Context, conn net.Conn) context.Context {
	var peer *unix.Ucred
	if socket, ok := conn.(*net.UnixConn); ok {
		if raw, err := socket.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { // after a failure, the user is unknown
				if found, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED); err == nil {
					peer = found
				}
			})
		}
	}
	return context.WithValue(ctx, peerKey{}, peer)
}

// socketUser names the user at the other end of the socket.
func socketUser(ctx context.Context) string {
	peer, _ := ctx.Value(peerKey{}).(*unix.Ucred)
	if peer == nil {
		return "unknown user"
	}
	// Both are empty if the process has ended, or is in another PID namespace.
	login, _ := os.ReadFile(fmt.Sprintf("/proc/%d/loginuid", peer.Pid))
	environment, _ := os.ReadFile(fmt.Sprintf("/proc/%d/environ", peer.Pid))
	return describeUser(uint64(peer.Uid), string(login), string(environment))
}

// describeUser names the user behind a uid. It prefers the kernel's login ID to sudo's variable, which the caller can forge.
func describeUser(uid uint64, login, environment string) string {
	account := userName(uid)
	if id, err := strconv.ParseUint(login, 10, 32); err == nil && id != math.MaxUint32 && id != uid {
		return "user " + userName(id) + " as " + account
	}
	for variable := range strings.SplitSeq(environment, "\x00") {
		if name, ok := strings.CutPrefix(variable, "SUDO_USER="); ok && name != account && plainWord.MatchString(name) {
			return "user " + name + " as " + account
		}
	}
	return "user " + account
}

func userName(uid uint64) string {
	id := strconv.FormatUint(uid, 10)
	if u, err := user.LookupId(id); err == nil {
		return u.Username
	}
	return id
}

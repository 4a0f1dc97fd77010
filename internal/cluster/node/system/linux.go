// SPDX-License-Identifier: Apache-2.0

package system

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"tandem/client"
	"tandem/internal/cluster/datapath"
	"tandem/internal/cluster/deliver"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/fence"
	"tandem/internal/cluster/notify"
	"tandem/internal/cluster/paths"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/tunnel"
	"tandem/internal/cluster/uplink"
	"tandem/internal/host"
	"tandem/internal/host/tap"
)

// Linux is the real System.
type Linux struct{}

func (Linux) Etcd() etcd.Provider { return etcd.Real{} }

func (Linux) Uptime() time.Duration {
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &now) // every kernel has this clock, which Go's timers use too
	return time.Duration(now.Nano())
}

func (Linux) Space(dir string) registry.Space {
	var fsys syscall.Statfs_t
	if syscall.Statfs(dir, &fsys) != nil {
		return registry.Space{}
	}
	return registry.Space{Size: fsys.Blocks * uint64(fsys.Bsize), Free: fsys.Bavail * uint64(fsys.Bsize)}
}

func (Linux) Listen(network, address string) (net.Listener, error) {
	if network != "unix" {
		return net.Listen(network, address)
	}
	os.Remove(address)
	l, err := net.Listen(network, address)
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(address, 0o600); err != nil { // other users may pass through the directory
		l.Close()
		return nil, err
	}
	return l, nil
}

func (Linux) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, network, address)
}

func (Linux) TryPort(address string) error {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	defer l.Close()
	u, err := net.ListenPacket("udp", address)
	if err != nil {
		return err
	}
	return u.Close()
}

func (Linux) Deliver(ctx context.Context, to client.NotifyTarget, m notify.Message) error {
	return deliver.Send(ctx, to, m)
}

func (Linux) WatchLinks(self paths.Host, log *slog.Logger, restored func(string)) LinkWatch {
	w := paths.New(self, log)
	w.Restored = restored
	return w
}

func (Linux) WatchBridge(name string, cfg uplink.Config) BridgeWatch { return uplink.New(name, cfg) }
func (Linux) CheckBridge(cfg tap.Config) error                       { return tap.CheckBridge(cfg) }
func (Linux) RestoreTap(cfg tap.Config) ([]string, error)            { return tap.Restore(cfg) }

func (Linux) OpenDataPath(changed func()) DataPath { return datapath.New(changed) }
func (Linux) OpenTunnel(p tunnel.Process) Tunnel   { return &p }

func (Linux) Start(cmd *exec.Cmd, ended func()) (int, error) {
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	go func() { // the parent takes its exit status, or it stays a zombie
		_ = cmd.Wait()
		ended()
	}()
	return cmd.Process.Pid, nil
}

// StartTime does not count a zombie as existing.
func (Linux) StartTime(pid int) (uint64, bool) {
	if pid <= 0 {
		return 0, false
	}
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, false
	}
	// The process's name is in parentheses and may contain anything, so the fields are counted from its end.
	f := strings.Fields(string(b[bytes.LastIndexByte(b, ')')+1:]))
	if len(f) < 20 || f[0] == "Z" || f[0] == "X" {
		return 0, false
	}
	t, err := strconv.ParseUint(f[19], 10, 64)
	return t, err == nil
}

// FindReplica takes the oldest matching process, because a replica's heir (package host/heir) has the same arguments. It also
// checks the user, because other users can copy the arguments.
func (l Linux) FindReplica(token, dir string) (found int) {
	var st syscall.Stat_t
	if syscall.Lstat(dir, &st) != nil {
		return 0
	}
	entries, _ := os.ReadDir("/proc")
	oldest := uint64(math.MaxUint64)
	for _, e := range entries {
		pid, _ := strconv.Atoi(e.Name())
		args, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
		if !bytes.Contains(args, []byte("\x00--owner\x00"+token+"\x00")) || !runsAs(pid, st.Uid) {
			continue
		}
		if start, exists := l.StartTime(pid); exists && (start < oldest || start == oldest && pid < found) {
			found, oldest = pid, start
		}
	}
	return found
}

// runsAs compares the real user ID. The owner of /proc/PID would not do, because it is root for a confined process.
func runsAs(pid int, uid uint32) bool {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	return bytes.Contains(status, fmt.Appendf(nil, "\nUid:\t%d\t", uid))
}

func (Linux) Prioritize(pid int, urgent bool) error { return host.PrioritizeReplica(pid, urgent) }
func (Linux) Kill(pid int) error                    { return syscall.Kill(pid, syscall.SIGKILL) }

func (Linux) WatchFiles(ctx context.Context, wg *sync.WaitGroup, written func()) func(string) error {
	fd, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	if err != nil {
		return func(string) error { return err }
	}
	events := os.NewFile(uintptr(fd), "inotify")
	raw, _ := events.SyscallConn() // it fails only for a nil file
	context.AfterFunc(ctx, func() { events.Close() })
	wg.Go(func() {
		for b := make([]byte, 4096); ; time.Sleep(50 * time.Millisecond) { // a copy must not keep its daemon busy
			if _, err := events.Read(b); err != nil {
				return
			}
			written()
		}
	})
	return func(path string) (err error) {
		closed := raw.Control(func(fd uintptr) {
			_, err = unix.InotifyAddWatch(int(fd), path, unix.IN_MODIFY|unix.IN_CLOSE_WRITE|unix.IN_DONT_FOLLOW)
		})
		return cmp.Or(closed, err)
	}
}

// Locks returns two readings of the kernel's list, because one reading skips a line if another lock is released meanwhile.
func (Linux) Locks() string {
	first, _ := os.ReadFile("/proc/locks")
	second, _ := os.ReadFile("/proc/locks")
	return string(first) + string(second)
}

// Fence implements Network.
func (Linux) Fence(ctx context.Context, d client.FenceDevice, a fence.Action) (bool, error) {
	return fence.Run(ctx, d, a)
}

// SPDX-License-Identifier: Apache-2.0

package tunnel

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/net/ipv4"
	"golang.org/x/sys/unix"

	"tandem/internal/base/atomicfile"
	"tandem/internal/host/tap"
)

// The process inherits these descriptors.
const (
	deviceFD = 3 + iota
	socketFD
	controlFD
)

const (
	socketBuffer = 8 << 20
	// hungTime is how long the process may leave the daemon without an answer before it is replaced.
	hungTime = 5 * time.Second
)

// Inherit returns the Server of a process that Process has started.
func Inherit() (*Server, error) {
	socket, control := os.NewFile(socketFD, "socket"), os.NewFile(controlFD, "control")
	defer socket.Close()
	defer control.Close()
	conn, err := net.FilePacketConn(socket)
	listener, second := net.FileListener(control)
	if err := errors.Join(err, second, unix.SetNonblock(deviceFD, true)); err != nil {
		return nil, fmt.Errorf("only tandem node can start this command: %w", err)
	}
	udp, _ := conn.(*net.UDPConn)
	return &Server{Device: os.NewFile(deviceFD, Device.Name), Socket: pace(udp), Control: listener}, nil
}

// pacedSocket leaves a burst in the kernel's buffer until it is its turn. The QUIC library keeps only 128 datagrams that were received
// and not yet taken, and drops the rest.
type pacedSocket struct {
	*net.UDPConn
	batches *ipv4.PacketConn
}

// pace also gives the process a single thread. That also saves time, because waking a thread for each goroutine that a frame passes costs more than its work.
func pace(conn *net.UDPConn) pacedSocket {
	runtime.GOMAXPROCS(1)
	return pacedSocket{conn, ipv4.NewPacketConn(conn)}
}

// ReadBatch lets the other goroutines deliver the last batch first. A packet has room for 18 of the smallest frames.
func (s pacedSocket) ReadBatch(batch []ipv4.Message, flags int) (int, error) {
	runtime.Gosched()
	return s.batches.ReadBatch(batch[:min(len(batch), 4)], flags)
}

// Process is a daemon's handle of its server's tunnel process, which an earlier daemon may have started. One goroutine uses it.
type Process struct {
	Log     *slog.Logger
	Dir     string                    // for its files, which must not survive a reboot
	Command func() (*exec.Cmd, error) // runs Inherit and Server.Run in this program
	// StartTime tells processes with the same ID apart.
	StartTime func(pid int) (ticks uint64, exists bool)

	silent time.Time // since when it has not answered; zero if it does
}

// record finds the process again.
type record struct {
	PID   int
	Start uint64
	Setup setup
}

// setup is what a process can't change.
type setup struct {
	Address string
	Program [2]uint64 // its device and inode, which no other file gets while it runs
}

func (p *Process) file(extension string) string { return filepath.Join(p.Dir, "tunnel."+extension) }

// find returns the record of the last process, which is zero after Stop.
func (p *Process) find() (r record, runs bool) {
	text, _ := os.ReadFile(p.file("json")) // without it there is no process
	if json.Unmarshal(text, &r) != nil {
		return record{}, false
	}
	start, exists := p.StartTime(r.PID)
	return r, exists && start == r.Start
}

// Connected returns the servers to which the process has a link.
func (p *Process) Connected() []string {
	servers, _ := p.ask(nil) // Keep reports the error
	return servers
}

// Keep gives the process its Config. It first starts one at the server's address, unless this program runs there and answers.
func (p *Process) Keep(address string, cfg Config) error {
	var program unix.Stat_t
	if err := unix.Stat("/proc/self/exe", &program); err != nil {
		return err
	}
	wanted := setup{address, [2]uint64{program.Dev, program.Ino}}
	r, runs := p.find()
	if !runs && r.PID != 0 {
		said, _ := os.ReadFile(p.file("log")) // it may have said nothing
		said, _, _ = bytes.Cut(said, []byte("\n"))
		p.Log.Warn("the tunnel process has ended", "said", string(said))
	}
	hangs := runs && !p.silent.IsZero() && time.Since(p.silent) > hungTime
	if hangs {
		p.Log.Warn("the tunnel process does not answer, and is replaced")
	}
	if hangs || !runs || r.Setup != wanted {
		p.Stop()
		if err := p.start(wanted); err != nil {
			return fmt.Errorf("start the tunnel between the servers: %w", err)
		}
		p.Log.Info("the tunnel process has started")
	}
	_, err := p.ask(&cfg)
	return err
}

func (p *Process) ask(cfg *Config) (connected []string, _ error) {
	asked := time.Now()
	conn, err := (&net.Dialer{Timeout: askTime}).DialContext(context.Background(), "unix", p.file("sock"))
	if err == nil {
		defer conn.Close()
		err = errors.Join(conn.SetDeadline(asked.Add(askTime)), json.NewEncoder(conn).Encode(cfg), json.NewDecoder(conn).Decode(&connected))
	}
	if err != nil {
		p.silent = cmp.Or(p.silent, asked)
		return nil, fmt.Errorf("the tunnel process does not answer: %w", err)
	}
	p.silent = time.Time{}
	return connected, nil
}

// Stop ends the process, and gives the kernel some time to remove its Device.
func (p *Process) Stop() {
	r, runs := p.find()
	if runs {
		_ = unix.Kill(r.PID, unix.SIGKILL) // it may just have ended
		for end := time.Now().Add(askTime); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
			if _, err := net.InterfaceByName(Device.Name); err != nil {
				break
			}
		}
	}
	if p.silent = (time.Time{}); r.PID != 0 {
		os.Remove(p.file("json"))
	}
}

func (p *Process) start(s setup) error {
	cmd, err := p.Command()
	if err != nil {
		return err
	}
	for _, open := range []func() (*os.File, error){
		func() (*os.File, error) { return tap.OpenFile(Device) },
		func() (*os.File, error) { return openSocket(s.Address) },
		p.openControl,
	} {
		f, err := open()
		if err != nil {
			return err
		}
		defer f.Close()
		cmd.ExtraFiles = append(cmd.ExtraFiles, f)
	}
	log, err := os.OpenFile(p.file("log"), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd.Stderr = log
	if err := cmd.Start(); err != nil {
		return err
	}
	go func() { _ = cmd.Wait() }() // the next pass finds that it has ended
	start, _ := p.StartTime(cmd.Process.Pid)
	text, err := json.Marshal(record{cmd.Process.Pid, start, s})
	return errors.Join(err, atomicfile.Write(p.file("json"), 0o600, text))
}

// openSocket takes any port if a copy of release 0.11 has the tunnel's. The links then come from this server's dialing.
func openSocket(address string) (*os.File, error) {
	config := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) { // without the right, the buffers stay within the host's limits
			_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, socketBuffer)
			_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, socketBuffer)
		})
	}}
	conn, err := config.ListenPacket(context.Background(), "udp", net.JoinHostPort(address, strconv.Itoa(Port)))
	if errors.Is(err, unix.EADDRINUSE) {
		conn, err = config.ListenPacket(context.Background(), "udp", net.JoinHostPort(address, "0"))
	}
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	udp, _ := conn.(*net.UDPConn)
	return udp.File()
}

func (p *Process) openControl() (*os.File, error) {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	os.Remove(p.file("sock"))
	// Nobody can connect before Listen, so no other user gets in before Chmod.
	err = errors.Join(unix.Bind(fd, &unix.SockaddrUnix{Name: p.file("sock")}), os.Chmod(p.file("sock"), 0o600), unix.Listen(fd, unix.SOMAXCONN))
	if err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), "control"), nil
}

// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"strconv"
	"strings"
	"syscall"

	"github.com/spf13/pflag"

	"tandem/internal/base/loopback"
	"tandem/internal/base/textfile"
	"tandem/internal/host"
	"tandem/internal/services/vnc"
)

// The ports of VNC's displays 0 to 99.
const firstVNCPort, lastVNCPort = 5900, 5999

// vncListener is the flags that say where tandem screen listens, and who may connect.
type vncListener struct {
	address, passwordFile string
	insecure              bool
}

func (l *vncListener) add(f *pflag.FlagSet) {
	f.StringVar(&l.address, "listen", "", "HOST:PORT, or the path of a Unix socket, to serve VNC at (default 127.0.0.1 and the first free port from 5900)")
	f.StringVar(&l.passwordFile, "password-file", "", "file with the password that VNC clients must give, of at most 8 characters")
	f.BoolVar(&l.insecure, "insecure", false, "admit other users and hosts without a password: anybody who reaches it controls the VM")
}

// password reads the password, which is empty if no file was given.
func (l *vncListener) password() (string, error) {
	if l.passwordFile == "" {
		return "", nil
	}
	var b []byte
	f, err := os.Open(l.passwordFile)
	if err == nil {
		defer f.Close()
		b, err = io.ReadAll(io.LimitReader(f, 1<<10))
	}
	if err != nil {
		return "", fmt.Errorf("--password-file %s: %w; name a file that contains the password", l.passwordFile, host.Why(err))
	}
	password, err := textfile.Secret(b)
	if err != nil {
		return "", usageError{fmt.Errorf("--password-file %s: %w", l.passwordFile, err)}
	}
	if len(password) > vnc.MaxPassword || strings.ContainsFunc(password, func(r rune) bool { return r < ' ' || r > '~' }) {
		return "", usageError{fmt.Errorf("--password-file %s: write the password as plain text of 1 to %d ASCII characters, which is all that VNC supports", l.passwordFile, vnc.MaxPassword)}
	}
	return password, nil
}

// listen admits only this user to a loopback address, unless a password or --insecure says who may connect.
func (l *vncListener) listen() (net.Listener, error) {
	ln, err := l.open()
	if err != nil || l.passwordFile != "" || l.insecure {
		return ln, err
	}
	return loopback.Private(ln, os.Stderr), nil
}

func (l *vncListener) open() (ln net.Listener, err error) {
	switch {
	case l.address == "":
		return listenFreeDisplay()
	case strings.Contains(l.address, "/"):
		ln, err = listenPrivate(l.address)
	default:
		addr, resolveErr := net.ResolveTCPAddr("tcp", l.address)
		if resolveErr != nil {
			return nil, usageError{fmt.Errorf("--listen %s: give HOST:PORT, such as 127.0.0.1:5900, or the path of a Unix socket, such as ./vm.vnc", l.address)}
		}
		if !addr.IP.IsLoopback() && l.passwordFile == "" && !l.insecure {
			return nil, usageError{fmt.Errorf("--listen %s would give other hosts the VM's keyboard: add --password-file, or --insecure if you trust the whole network", l.address)}
		}
		ln, err = net.Listen("tcp", addr.String())
	}
	if errno := syscall.Errno(0); errors.As(err, &errno) {
		return nil, fmt.Errorf("--listen %s: %w; choose another address", l.address, errno)
	}
	return ln, err
}

func listenFreeDisplay() (ln net.Listener, err error) {
	for port := firstVNCPort; port <= lastVNCPort; port++ {
		if ln, err = net.Listen("tcp", "127.0.0.1:"+strconv.Itoa(port)); err == nil {
			return ln, nil
		}
	}
	return nil, fmt.Errorf("%w: choose an address with --listen", err)
}

// listenPrivate listens on a Unix socket that only this user can open. It replaces a socket that
// was left behind, but no other file.
func listenPrivate(path string) (net.Listener, error) {
	if strings.HasPrefix(path, "@") { // an abstract socket would be open to all users
		path = "./" + path
	}
	if info, err := os.Lstat(path); err == nil && info.Mode().Type() == fs.ModeSocket {
		if conn, err := net.Dial("unix", path); err == nil {
			conn.Close()
		} else if errors.Is(err, syscall.ECONNREFUSED) {
			os.Remove(path)
		}
	}
	defer syscall.Umask(syscall.Umask(0o177))
	return net.Listen("unix", path)
}

// clientAddress is an address as VNC clients take it: with two colons before a port.
func clientAddress(addr net.Addr) string {
	tcp, ok := addr.(*net.TCPAddr)
	if !ok {
		return addr.String()
	}
	host, port, _ := net.SplitHostPort(addr.String())
	if tcp.IP.IsUnspecified() {
		host = "localhost"
	}
	return net.JoinHostPort(host, ":"+port)
}

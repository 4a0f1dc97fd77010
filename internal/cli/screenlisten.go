// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"strings"
	"syscall"

	"github.com/spf13/pflag"

	"tandem/internal/base/textfile"
	"tandem/internal/host"
	"tandem/internal/services/vnc"
)

// The ports of VNC's displays 0 to 99.
const firstVNCPort, lastVNCPort = 5900, 5999

// vncListener is the flags that say where tandem screen listens, and who may connect.
type vncListener struct {
	endpoint
	passwordFile string
}

func (l *vncListener) add(f *pflag.FlagSet) {
	f.StringVar(&l.address, "listen", "", "HOST:PORT, or the path of a Unix socket, to serve VNC at (default 127.0.0.1 and the first free port from 5900)")
	f.StringVar(&l.passwordFile, "password-file", "", "file with the password that VNC clients must give, of at most 8 characters")
	l.exposes, l.authFlag = "the VM's keyboard", "--password-file"
	l.addInsecure(f)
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

func (l *vncListener) open() (ln net.Listener, err error) {
	e, hasPassword := l.endpoint, l.passwordFile != ""
	switch {
	case e.address == "":
		for port := firstVNCPort; port <= lastVNCPort; port++ {
			e.address = "127.0.0.1:" + strconv.Itoa(port)
			if ln, err = e.listen(hasPassword); err == nil {
				break
			}
		}
		return ln, err
	case strings.Contains(e.address, "/"): // the socket is always private
		defer syscall.Umask(syscall.Umask(0o177))
		e.address, e.insecure = "unix:"+e.address, false
		return e.listen(false)
	}
	if _, err := net.ResolveTCPAddr("tcp", e.address); err != nil {
		return nil, usageError{fmt.Errorf("--listen %s: give HOST:PORT, such as 127.0.0.1:5900, or the path of a Unix socket, such as ./vm.vnc", e.address)}
	}
	return e.listen(hasPassword)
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

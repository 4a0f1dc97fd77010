// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/coreos/go-systemd/v22/journal"
	"github.com/spf13/cobra"

	"tandem/internal/base/certs"
	"tandem/internal/cli/assemble"
	"tandem/internal/host"
	"tandem/internal/host/nic"
	"tandem/internal/services/netswitch"
)

// listen opens HOST:PORT or the path of a Unix socket.
func listen(addr string) (net.Listener, error) {
	network := "tcp"
	if path, isSocket := socketPath(addr); isSocket {
		network, addr = "unix", path
	}
	ln, err := net.Listen(network, addr)
	if network == "unix" && errors.Is(err, syscall.EADDRINUSE) && abandoned(addr) && os.Remove(addr) == nil {
		ln, err = net.Listen(network, addr)
	}
	var op *net.OpError
	if errors.As(err, &op) {
		err = op.Err
	}
	if err != nil {
		return nil, fmt.Errorf("--listen %s: %w; choose an address of this host and a free port, or stop what uses it", addr, err)
	}
	return ln, nil
}

// abandoned reports the socket of a service that was killed, or lost its power.
func abandoned(path string) bool {
	if st, err := os.Stat(path); err != nil || st.Mode()&os.ModeSocket == 0 {
		return false
	}
	c, err := net.Dial("unix", path)
	if err == nil {
		c.Close()
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}

// diagnostics is where services write what people read.
func diagnostics() *slog.Logger {
	if is, _ := journal.StderrIsJournalStream(); is {
		return slog.New(slog.NewTextHandler(journalWriter{os.Stderr}, &slog.HandlerOptions{ReplaceAttr: withoutTime}))
	}
	return slog.New(slog.NewTextHandler(os.Stderr, nil))
}

// journalWriter passes lines on to systemd's journal, which has the time of each already, and
// takes its priority from a prefix (sd-daemon(3)): journalctl -p warning finds troubles.
type journalWriter struct{ io.Writer }

func (j journalWriter) Write(line []byte) (int, error) {
	prefix := "<6>"
	switch {
	case bytes.HasPrefix(line, []byte("level=WARN ")):
		prefix = "<4>"
	case bytes.HasPrefix(line, []byte("level=ERROR ")):
		prefix = "<3>"
	}
	if _, err := j.Writer.Write(append([]byte(prefix), line...)); err != nil {
		return 0, err
	}
	return len(line), nil
}

func withoutTime(groups []string, a slog.Attr) slog.Attr {
	if len(groups) == 0 && a.Key == slog.TimeKey {
		return slog.Attr{}
	}
	return a
}

// serveFirst lets this process answer before busy VMs of the same host go on, if it has the right to: others wait for
// their disks and packets.
func serveFirst() { _ = host.Prioritize() }

func switchCommand() *cobra.Command {
	var s service
	var subnet, state string
	var forwards, leases []string
	c := &cobra.Command{
		Use:   "switch",
		Short: "Run a virtual Ethernet switch with DHCP, DNS, NAT and port forwarding",
		Long: "Runs a learning switch that takes the place of a physical network. Both copies of a VM connect to\n" +
			"it. The switch keeps running when a copy fails, so a TCP connection through a forwarded port\n" +
			"survives a failover.",
		Example: "  tandem switch --listen /run/tandem/switch.sock --lease web=10.77.0.2 --forward 127.0.0.1:6379:10.77.0.2:6379",
		Args:    args(0, 0, "no arguments"),
		RunE: func(c *cobra.Command, _ []string) error {
			cfg, err := switchConfig(subnet, leases, forwards)
			if err != nil {
				return usageError{err}
			}
			cfg.Log = diagnostics()
			if s.tls != "" {
				if cfg.TLS, err = certs.ServerTLS(s.tls); err != nil {
					return err
				}
			}
			if cfg.LeaseFile, err = leaseFile(state, &s); err != nil {
				return err
			}
			var dirs []string
			var earlier string
			if cfg.LeaseFile != "" {
				dirs = []string{filepath.Dir(cfg.LeaseFile)}
			}
			if netswitch.PredatesAdmission(cfg.LeaseFile) {
				earlier = dirs[0]
			}
			ln, err := s.open(dirs, earlier, cfg.Log)
			if err != nil {
				return err
			}
			serveFirst()
			return netswitch.Serve(c.Context(), ln, cfg)
		},
	}
	f := c.Flags()
	s.add(f, "switch", "127.0.0.1:7077", "the guests' network")
	f.StringVar(&state, "state", "", "directory that keeps the guests' addresses across restarts; default: $STATE_DIRECTORY, the Unix socket's directory, or a per-user directory")
	f.StringVar(&subnet, "subnet", "10.77.0.0/24", "IP subnet of the guests")
	f.StringArrayVar(&leases, "lease", nil, "VM=ADDRESS, a fixed address for a VM's first network device, or MAC=ADDRESS for a card with its own MAC address; may be repeated")
	f.StringArrayVar(&forwards, "forward", nil, "forward a TCP port of the host to a guest, as HOST:PORT:ADDRESS:PORT; may be repeated")
	return c
}

// leaseFile is where the switch keeps its leases. A folder that was
// not asked for may be out of reach: then there is none.
func leaseFile(state string, s *service) (string, error) {
	if _, port, err := net.SplitHostPort(s.address); err == nil && port == "0" && state == "" {
		return "", nil // nobody finds this one again
	}
	name := s.fileName(".leases")
	if state != "" {
		if err := os.MkdirAll(state, 0o700); err != nil {
			return "", fmt.Errorf("--state %s: %w; name a writable directory", state, host.Why(err))
		}
		return filepath.Join(state, name), nil
	}
	if dir := systemdState(); dir != "" {
		return filepath.Join(dir, name), nil
	}
	if path, isSocket := socketPath(s.address); isSocket {
		return path + ".leases", nil
	}
	if dir := host.StateOf("tandem-switch"); dir != "" {
		return filepath.Join(dir, name), nil
	}
	return "", nil
}

func switchConfig(subnet string, leases, forwards []string) (cfg netswitch.Config, err error) {
	if cfg.Subnet, err = netip.ParsePrefix(subnet); err != nil {
		return cfg, fmt.Errorf("--subnet %s: give an address and prefix length, like 10.77.0.0/24", subnet)
	}
	for _, l := range leases {
		name, ip, _ := strings.Cut(l, "=")
		addr, err := netip.ParseAddr(ip)
		if err != nil {
			return cfg, fmt.Errorf("--lease %s: give VM=ADDRESS, for instance web=10.77.0.2", l)
		}
		mac, notMAC := nic.ParseMAC(name)
		if notMAC != nil || !strings.Contains(name, ":") { // with hyphens or dots it could be a VM's name
			mac = nic.MAC(name, assemble.NetworkIndex)
		}
		cfg.Leases = append(cfg.Leases, netswitch.Lease{MAC: mac, IP: addr})
	}
	for _, f := range forwards {
		parts := strings.Split(f, ":")
		if len(parts) < 4 {
			return cfg, fmt.Errorf("--forward %s: give HOST:PORT:ADDRESS:PORT", f)
		}
		n := len(parts)
		guest, err := netip.ParseAddrPort(parts[n-2] + ":" + parts[n-1])
		if err != nil {
			return cfg, fmt.Errorf("--forward %s: %s:%s is not a valid address and port", f, parts[n-2], parts[n-1])
		}
		cfg.Forwards = append(cfg.Forwards, netswitch.Forward{Host: strings.Join(parts[:n-2], ":"), Guest: guest})
	}
	return cfg, nil
}

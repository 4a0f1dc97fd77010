// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/cli/assemble"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host"
	"tandem/internal/image"
	"tandem/internal/services/netswitch"
)

// bannerTime is how long the ssh server may take to say what it is (RFC 4253 §4.2).
const bannerTime = 10 * time.Second

// shell is what tandem ssh is asked for.
type shell struct {
	user, identity, address string
	port                    uint16
	stdio, dry              bool
	ask                     *asks
}

func sshCommand() *cobra.Command {
	s := shell{}
	var c *cobra.Command
	c = asking("ssh [USER@]VM [COMMAND]", "Log in to a guest with SSH, or run a command in it", 1, 1<<16, "the name of a VM",
		func(ctx context.Context, _ *cobra.Command, a *asks, list []string) error {
			s.ask = a
			return s.run(ctx, list[0], list[1:])
		})
	c.Long = "VM is a VM of the cluster, or an image that tandem run is running on this host. No port forwarding\n" +
		"is needed: tandem finds the guest's address and connects to it. If the VM has a firewall, a rule must\n" +
		"admit that connection (tandem set --allow). The command runs the host's ssh client, which finds its\n" +
		"keys and options as usual. Put this command's flags before VM.\n\n" +
		"The guest needs an SSH server that accepts your key: see tandem image build --ssh-key."
	f := c.Flags()
	f.SetInterspersed(false) // what follows the VM is the guest's
	f.StringVarP(&s.user, "user", "l", "root", "user to log in as")
	f.StringVarP(&s.identity, "identity", "i", "", "private key file; default: chosen by ssh")
	f.Uint16VarP(&s.port, "port", "p", assemble.SshPort, "port of the guest's SSH server")
	f.StringVar(&s.address, "address", "", "IP address of the guest; default: that of its routed card, or the address that it was seen using")
	f.BoolVar(&s.stdio, "stdio", false, "only connect standard input and output to the port, for use as ssh's ProxyCommand")
	f.BoolVar(&s.dry, "dry-run", false, "print the ssh command that would be run")
	return c
}

func (s *shell) run(ctx context.Context, vm string, command []string) error {
	if user, name, ok := strings.Cut(vm, "@"); ok && !strings.Contains(user, "/") {
		s.user, vm = user, name
	}
	if len(command) > 0 && command[0] == "--" {
		command = command[1:]
	} else if len(command) > 0 && strings.HasPrefix(command[0], "-") {
		return usageError{fmt.Errorf("%s: put flags before the VM, and put -- before a command that starts with a dash", command[0])}
	}
	g, err := s.find(ctx, vm)
	if err != nil {
		return err
	}
	if g.hosts != "" && (s.port != assemble.SshPort || s.address != "") {
		return usageError{fmt.Errorf("%s is an image that runs on this host: --port and --address apply only to VMs of a cluster", vm)}
	}
	if s.stdio {
		conn, err := g.dial(ctx)
		if err != nil {
			return err
		}
		return relay(conn)
	}
	if s.dry {
		_, err = fmt.Println(quoted(s.arguments(vm, g, command)))
		return err
	}
	path, err := exec.LookPath("ssh")
	if err != nil {
		return errors.New("ssh is not installed: install the package openssh-client, or use tandem console")
	}
	if err := g.greet(ctx); err != nil {
		return err
	}
	return syscall.Exec(path, s.arguments(vm, g, command), os.Environ())
}

// arguments are those of ssh. It comes back to us for the connection.
func (s *shell) arguments(vm string, g *guest, command []string) []string {
	self, err := os.Executable()
	if err != nil {
		self = "tandem"
	}
	proxy := []string{self, "ssh", "--stdio", "--run", s.ask.run, "--port", strconv.Itoa(int(s.port))}
	if s.address != "" {
		proxy = append(proxy, "--address", s.address)
	}
	args := []string{"ssh", "-o", "ProxyCommand=" + strings.ReplaceAll(quoted(append(proxy, vm)), "%", "%%"),
		"-o", "HostKeyAlias=" + g.alias, "-o", "StrictHostKeyChecking=accept-new"}
	if g.hosts != "" {
		args = append(args, "-o", `UserKnownHostsFile="`+strings.ReplaceAll(g.hosts, "%", "%%")+`"`)
	}
	if s.identity != "" {
		args = append(args, "-i", s.identity)
	}
	args = append(args, "-l", s.user, "--", filepath.Base(vm)+".tandem")
	return append(args, command...)
}

// quoted writes words for a shell.
func quoted(words []string) string {
	out := make([]string, len(words))
	for i, w := range words {
		out[i] = w
		if w == "" || strings.ContainsFunc(w, func(r rune) bool {
			return !strings.ContainsRune("%+,-./:=@_", r) && (r < '0' || r > '9') && (r < 'A' || r > 'Z') && (r < 'a' || r > 'z')
		}) {
			out[i] = "'" + strings.ReplaceAll(w, "'", `'\''`) + "'"
		}
	}
	return strings.Join(out, " ")
}

// guest is one that an ssh server can be reached in.
type guest struct {
	name  string
	alias string // its name among the keys of hosts
	hosts string // file of those, if not the user's
	dial  func(context.Context) (net.Conn, error)
}

// find looks for a VM in the cluster, and then for an image that runs here.
func (s *shell) find(ctx context.Context, name string) (*guest, error) {
	if strings.ContainsRune(name, '/') {
		return s.local(name)
	}
	v, err := s.ask.client().VM(ctx, name)
	if err == nil {
		return s.remote(v)
	}
	g, none := s.local(name)
	switch {
	case none == nil:
		return g, nil
	case client.Missing(err):
		return nil, err
	}
	return nil, fmt.Errorf("%w; and the cluster could not be asked: %w", none, err)
}

// local is an image that tandem run runs.
func (s *shell) local(name string) (*guest, error) {
	img, err := assemble.OpenImage(name)
	if err != nil {
		return nil, err
	}
	return &guest{name: name, alias: "guest.tandem", hosts: filepath.Join(img.Dir, image.KnownHosts), dial: func(ctx context.Context) (net.Conn, error) {
		var d net.Dialer
		c, err := d.DialContext(ctx, "unix", filepath.Join(img.Dir, assemble.SocketName))
		switch {
		case errors.Is(err, syscall.ENOENT) || errors.Is(err, syscall.ECONNREFUSED):
			return nil, fmt.Errorf("%s is not running on this host: start it with tandem run %s --network user", name, name)
		case err != nil:
			return nil, fmt.Errorf("%s: %w: run this command as the user who started the VM", name, host.Why(err))
		}
		return c, nil
	}}, nil
}

// remote is a VM of the cluster: its record has the network, its copies saw the address.
func (s *shell) remote(v client.VMInfo) (*guest, error) {
	if v.Primary == nil {
		return nil, fmt.Errorf("%s is not running (%s): run tandem start %s", v.Name, v.Status, v.Name)
	}
	g := &guest{name: v.Name, alias: fmt.Sprintf("%s-%x.tandem", v.Name, v.Made.Unix())} // its disk has the keys
	first := vmspec.Parse(v.Spec).FirstCard()
	address, isSwitch := first.Switch()
	seen := v.Address
	card, routed := vmspec.Parse(v.Spec).Route()
	if routed {
		seen, isSwitch = card.Addresses[0].String(), false
	} else if !first.Shared() {
		return nil, fmt.Errorf("%s has no network: use tandem console %s, or shut it down and give it one with tandem set --network", v.Name, v.Name)
	}
	text := cmp.Or(s.address, seen)
	if text == "" {
		return nil, fmt.Errorf("no IPv4 address of %s is known yet: if the guest has booted, check its network with tandem console %s, or give --address", v.Name, v.Name)
	}
	ip, err := netip.ParseAddr(text)
	if err != nil || !ip.Is4() && !card.Has(ip) {
		return nil, usageError{fmt.Errorf("--address %s: give an IPv4 address, or an address of the VM's routed card", text)}
	}
	to := netip.AddrPortFrom(ip, s.port)
	g.dial = func(ctx context.Context) (net.Conn, error) {
		if isSwitch {
			return netswitch.Reach(ctx, address, to)
		}
		d := net.Dialer{Timeout: bannerTime}
		return d.DialContext(ctx, "tcp", to.String())
	}
	return g, nil
}

// greet sees that an ssh server answers, so that what is wrong is told here and not by ssh.
func (g *guest) greet(ctx context.Context) error {
	c, err := g.dial(ctx)
	if err != nil {
		return fmt.Errorf("%s can't be reached by ssh: %w", g.name, err)
	}
	defer c.Close()
	c.SetReadDeadline(time.Now().Add(bannerTime))
	if b := make([]byte, 4); !readsAs(c, b, "SSH-") {
		return fmt.Errorf("no ssh server answers in %s: the guest may still be booting, or its image has no server. Add one with tandem image build --ssh-key, or use tandem console", g.name)
	}
	return nil
}

func readsAs(r io.Reader, b []byte, want string) bool {
	_, err := io.ReadFull(r, b)
	return err == nil && string(b) == want
}

// relay joins a connection to standard input and output until it ends.
func relay(conn net.Conn) error {
	defer conn.Close()
	go func() {
		io.Copy(conn, os.Stdin)
		if c, ok := conn.(interface{ CloseWrite() error }); ok {
			c.CloseWrite()
		}
	}()
	_, err := io.Copy(os.Stdout, conn)
	return err
}

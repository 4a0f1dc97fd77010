// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/base/async"
	"tandem/internal/cli/bisect"
	"tandem/internal/host"
	"tandem/internal/host/isolated"
	"tandem/internal/host/term"
)

// openFlags are those of tandem archive open.
type openFlags struct {
	at      readFlags
	ports   []string
	command string
	console bool
	reach   bisect.Reach
}

func openCommand() *cobra.Command {
	var o openFlags
	c := asking("open NAME... --at TIME", "Run copies of VMs as they were at any second, to get data out or to try them", 1, maxNamed, "the names of VMs", o.run)
	c.Long = "The copies continue from one moment with their memory and their connections. They keep their addresses, names and firewall\n" +
		"rules, and reach only each other. Only the blocks that they use are downloaded, and all that they change is discarded.\n" +
		"With neither --port nor --command, you get the console of the first.\n\n" +
		"The command of --command runs on this machine, where $HOST and $PORT lead to the first --port, and $PORT_WEB_443 to web:443.\n" +
		"Its exit status becomes tandem's. Without --port, the guest agent runs it in the first copy, and only the end of its output is shown."
	c.Example = "  tandem archive open db --at 14:02:06 --port 5432\n" +
		"  tandem archive open db --at 14:02:06 --port 5432 --command 'pg_dump -h $HOST -p $PORT -t orders shop' >orders.sql\n" +
		"  tandem archive open web db --at 14:02:07 --port web:443 --command ./smoke-test\n  tandem archive open web --at '1h ago'"
	o.at.add(c, "at", "moment to open; default: the latest")
	f := c.Flags()
	f.StringArrayVar(&o.ports, "port", nil, "TCP port to offer at 127.0.0.1, as [LOCAL:][VM:]PORT; a LOCAL of 0 is any free one, which is the default with a VM; may be repeated")
	f.StringVar(&o.command, "command", "", "shell command to run, after which the copy ends")
	f.BoolVar(&o.console, "console", false, "connect to the copy's console, also with --port")
	addReachFlags(c, &o.reach)
	return c
}

func addReachFlags(c *cobra.Command, r *bisect.Reach) {
	f := c.Flags()
	f.TextVar(&r.Address, "address", netip.Addr{}, "with --port: the guest's IPv4 `address`; default: the one that it was seen to use")
	f.TextVar(&r.From, "source", netip.Addr{}, "with --port: the IPv4 `address` from which connections seem to come; default: one next to the guest's")
	f.DurationVar(&r.Wait, "wait", time.Minute, "how long to wait for the port or the agent of a guest that is booting")
}

var errIPv6 = usageError{errors.New("a copy is reached by IPv4 only: give such an address")}

// offeredPort is a port of this machine that leads to one of a copy.
type offeredPort struct {
	*net.TCPListener
	vm    string
	guest uint16
}

// parsePort reads [LOCAL:][VM:]PORT. A number before the port is a local one, even if a VM has that name.
func parsePort(text string, vms []string) (local uint16, p offeredPort, _ error) {
	parts := strings.Split(text, ":")
	guestText := parts[len(parts)-1]
	localText, name := parts[0], ""
	if _, err := strconv.Atoi(localText); len(parts) == 3 {
		name = parts[1]
	} else if len(parts) == 2 && err != nil {
		localText, name = "0", parts[0]
	}
	from, err := strconv.ParseUint(localText, 10, 16)
	to, invalid := strconv.ParseUint(guestText, 10, 16)
	switch {
	case err != nil || invalid != nil || to == 0 || len(parts) > 3:
		err = errors.New("give a port such as 5432, or LOCAL:PORT, VM:PORT or LOCAL:VM:PORT")
	case name == "" && len(vms) > 1:
		err = fmt.Errorf("say whose port it is, as in %s:%d", vms[0], to)
	case name != "" && !slices.Contains(vms, name):
		err = fmt.Errorf("choose a VM that is opened: %s", strings.Join(vms, ", "))
	default:
		return uint16(from), offeredPort{vm: cmp.Or(name, vms[0]), guest: uint16(to)}, nil
	}
	return 0, p, usageError{fmt.Errorf("--port %.80s: %w", text, err)}
}

func offerPort(text string, vms []string) (offeredPort, error) {
	local, p, err := parsePort(text, vms)
	if err != nil {
		return p, err
	}
	p.TCPListener, err = net.ListenTCP("tcp4", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: int(local)})
	if errno := syscall.Errno(0); errors.As(err, &errno) {
		far := strconv.Itoa(int(p.guest))
		if len(vms) > 1 {
			far = p.vm + ":" + far
		}
		err = fmt.Errorf("listen at 127.0.0.1:%d: %w; choose another port with --port LOCAL:%s, or any with --port 0:%[3]s", local, errno, far)
	}
	return p, err
}

// variable returns the entry of the environment that names the local port.
func (p offeredPort) variable() string {
	_, port, _ := net.SplitHostPort(p.Addr().String())
	return fmt.Sprintf("PORT_%s_%d=%s", strings.NewReplacer("-", "_", ".", "_").Replace(strings.ToUpper(p.vm)), p.guest, port)
}

// openCopies are those that run, by the names of their VMs.
type openCopies map[string]*isolated.Copy

// running reports whether all guests are on.
func (all openCopies) running() (bool, error) {
	allOn := true
	for _, guest := range all {
		on, err := guest.Running()
		if err != nil {
			return false, err
		}
		allOn = allOn && on
	}
	return allOn, nil
}

func (o *openFlags) run(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
	m, err := o.at.moment()
	switch {
	case err != nil:
		return err
	case o.reach.Address.Is6() || o.reach.From.Is6():
		return errIPv6
	case o.console && o.command != "":
		return usageError{errors.New("give only one of --console and --command")}
	}
	var ports []offeredPort
	for _, text := range o.ports {
		p, err := offerPort(text, list)
		if err != nil {
			return err
		}
		defer p.Close()
		if ports = append(ports, p); o.reach.Address.IsValid() && p.vm != ports[0].vm {
			return usageError{errors.New("--address is that of one guest: give only ports of that VM, or leave it out")}
		}
	}
	return o.withCopies(c, a, list, m, func(all openCopies) error {
		if err := o.forward(c, all, ports); err != nil {
			return err
		}
		switch first := all[list[0]]; {
		case o.command != "" && len(ports) == 0:
			return o.runInGuest(c, first)
		case o.command != "":
			return runBeside(c, all, o.command, ports)
		case o.console || len(ports) == 0:
			return attachConsole(c, first)
		}
		return awaitEnd(ctx, all)
	})
}

// withCopies calls use while copies of a moment run.
func (o *openFlags) withCopies(c *cobra.Command, a *asks, vms []string, m client.Moment, use func(openCopies) error) error {
	r, err := o.at.reader(c, a)
	if err != nil {
		return err
	}
	slow := time.AfterFunc(2*time.Second, func() { fmt.Fprintln(c.ErrOrStderr(), "reading the guest's memory and replaying the log") })
	defer slow.Stop()
	conn, err := o.connect(c.Context(), r, vms, m)
	if err != nil {
		return err
	}
	return o.at.over(c, conn, func(s *isolated.Search) error {
		for _, text := range s.Warnings {
			printWarning(c, text)
		}
		all, open := openCopies{}, s.Member
		if len(vms) == 1 {
			open = func(string) (*isolated.Copy, error) { return s.Copy(m.Time) }
		}
		for _, vm := range vms {
			guest, err := open(vm)
			if slow.Stop(); err != nil {
				return cmp.Or(c.Context().Err(), err)
			}
			defer guest.End()
			if on, err := guest.Running(); err != nil || !on {
				return cmp.Or(err, fmt.Errorf("%s was off at that moment: choose an earlier one, or read its files with tandem archive mount", vm))
			}
			all[vm] = guest
		}
		return use(all)
	})
}

func (o *openFlags) connect(ctx context.Context, r archiveReader, vms []string, m client.Moment) (net.Conn, error) {
	if len(vms) == 1 {
		return r.SearchArchive(ctx, vms[0], m)
	}
	var q client.GroupRequest
	for _, vm := range vms {
		q.VMs = append(q.VMs, client.GroupMember{Name: vm})
	}
	if err := o.at.setBranches(&q); err != nil {
		return nil, err
	}
	return r.OpenTrial(ctx, q.VMs, m)
}

func (o *openFlags) forward(c *cobra.Command, all openCopies, ports []offeredPort) error {
	var addresses []string
	for _, p := range ports {
		guest, reach := all[p.vm], o.reach
		target, err := reach.Target(guest, p.guest)
		if err != nil {
			return fmt.Errorf("%s: %w", p.vm, err)
		}
		if !reach.AwaitPort(guest, target) && c.Context().Err() == nil {
			printWarning(c, fmt.Sprintf("the guest does not accept connections at %s: check the port, --address and --source", target.To))
		}
		go guest.Forward(p.TCPListener, target)
		if addresses = append(addresses, p.Addr().String()); len(all) > 1 {
			addresses[len(addresses)-1] += fmt.Sprintf(" for %s:%d", p.vm, p.guest)
		}
	}
	if len(ports) > 0 && o.command == "" {
		end := map[bool]string{false: "Ctrl-C", true: "Ctrl-A x"}[o.console]
		who := map[bool]string{false: "The copy answers", true: "The copies answer"}[len(all) > 1]
		fmt.Fprintf(c.OutOrStdout(), "%s at %s until you press %s.\n", who, strings.Join(addresses, " and "), end)
	}
	return nil
}

func (o *openFlags) runInGuest(c *cobra.Command, guest *isolated.Copy) error {
	exit, err := o.reach.Exec(guest, o.command)
	if err != nil {
		return fmt.Errorf("run the command in the copy: %w; with --port it runs on this machine", err)
	}
	if _, err := c.OutOrStdout().Write(exit.Output); err != nil || exit.Status == 0 {
		return err
	}
	return exitError(min(max(exit.Status, 1), 255))
}

// runBeside runs a command on this machine. Its result counts only if the copies have lasted.
func runBeside(c *cobra.Command, all openCopies, command string, ports []offeredPort) error {
	address, port, _ := net.SplitHostPort(ports[0].Addr().String())
	cmd := exec.CommandContext(c.Context(), "/bin/sh", "-c", command)
	cmd.Env = append(os.Environ(), "HOST="+address, "PORT="+port)
	for _, p := range ports {
		cmd.Env = append(cmd.Env, p.variable())
	}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = c.InOrStdin(), c.OutOrStdout(), c.ErrOrStderr()
	err := cmd.Run()
	_, broken := all.running()
	switch {
	case c.Context().Err() != nil:
		return errors.New("interrupted")
	case broken != nil:
		return broken
	case err == nil:
		return nil
	case cmd.ProcessState == nil:
		return fmt.Errorf("run /bin/sh: %w", host.Why(err))
	}
	return exitError(max(cmd.ProcessState.ExitCode(), 1))
}

func attachConsole(c *cobra.Command, guest *isolated.Copy) error {
	conn, err := guest.Console()
	if err != nil {
		return err
	}
	fmt.Fprintln(c.ErrOrStderr(), "This is the console of the copy. Press Enter for a prompt, and Ctrl-A x to end the copy.")
	woken := make(chan struct{}, 1)
	t, err := term.New(os.Stdin, os.Stdout, func() {
		select {
		case woken <- struct{}{}:
		default:
		}
	})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(c.Context())
	defer cancel()
	ended := make(chan error, 1)
	go func() { ended <- awaitEnd(ctx, openCopies{"": guest}); cancel() }()
	if left := (&session{term: t, woken: woken}).serve(ctx, conn); left {
		cancel()
	}
	return errors.Join(t.Close(), <-ended)
}

// awaitEnd returns when ctx ends, or with an error when a copy does.
func awaitEnd(ctx context.Context, all openCopies) error {
	for {
		switch on, err := all.running(); {
		case ctx.Err() != nil:
			return nil
		case err != nil:
			return err
		case !on:
			return errors.New("the copy has powered off")
		}
		async.Sleep(ctx, time.Second)
	}
}

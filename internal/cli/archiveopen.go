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
	c := asking("open NAME --at TIME", "Run a copy of a VM as it was at any second, to get data out of it", 1, 1, "the name of a VM", o.run)
	c.Long = "The copy continues from that moment with its memory, cut off from every network. Only the blocks that it uses are\n" +
		"downloaded, and all that it changes is discarded. With neither --port nor --command, you get its console.\n\n" +
		"The command of --command runs on this machine, where $HOST and $PORT lead to the first --port, and its exit status becomes\n" +
		"tandem's. Without --port, the guest agent runs it in the copy, and only the end of its output is shown."
	c.Example = "  tandem archive open db --at 14:02:06 --port 5432\n" +
		"  tandem archive open db --at 14:02:06 --port 5432 --command 'pg_dump -h $HOST -p $PORT -t orders shop' >orders.sql\n  tandem archive open web --at '1h ago'"
	o.at.add(c, "at", "moment to open; default: the latest")
	f := c.Flags()
	f.StringArrayVar(&o.ports, "port", nil, "TCP port of the guest to offer at 127.0.0.1, or LOCAL:GUEST, where a LOCAL of 0 is any free one; may be repeated")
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

// offeredPort is a port of this machine that leads to one of the copy.
type offeredPort struct {
	*net.TCPListener
	guest uint16
}

func offerPort(text string) (offeredPort, error) {
	localText, guestText, both := strings.Cut(text, ":")
	if !both {
		guestText = localText
	}
	local, err := strconv.ParseUint(localText, 10, 16)
	guest, invalid := strconv.ParseUint(guestText, 10, 16)
	if err != nil || invalid != nil || guest == 0 {
		return offeredPort{}, usageError{fmt.Errorf("--port %.40s: give a port such as 5432, or LOCAL:GUEST", text)}
	}
	l, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: int(local)})
	if errno := syscall.Errno(0); errors.As(err, &errno) {
		err = fmt.Errorf("listen at 127.0.0.1:%d: %w; choose another port with --port LOCAL:%d, or any with --port 0:%[3]d", local, errno, guest)
	}
	return offeredPort{l, uint16(guest)}, err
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
		p, err := offerPort(text)
		if err != nil {
			return err
		}
		defer p.Close()
		ports = append(ports, p)
	}
	return o.withCopy(c, a, list[0], m, func(guest *isolated.Copy) error {
		if err := o.forward(c, guest, ports); err != nil {
			return err
		}
		switch {
		case o.command != "" && len(ports) == 0:
			return o.runInGuest(c, guest)
		case o.command != "":
			return runBeside(c, guest, o.command, ports[0])
		case o.console || len(ports) == 0:
			return attachConsole(c, guest)
		}
		return awaitEnd(ctx, guest)
	})
}

// withCopy calls use while a copy of a moment runs.
func (o *openFlags) withCopy(c *cobra.Command, a *asks, vm string, m client.Moment, use func(*isolated.Copy) error) error {
	r, err := o.at.reader(c, a)
	if err != nil {
		return err
	}
	slow := time.AfterFunc(2*time.Second, func() { fmt.Fprintln(c.ErrOrStderr(), "reading the guest's memory and replaying the log") })
	defer slow.Stop()
	return o.at.search(c, r, vm, m, func(copies *isolated.Search) error {
		guest, err := copies.Copy(m.Time)
		if slow.Stop(); err != nil {
			return cmp.Or(c.Context().Err(), err)
		}
		defer guest.End()
		if on, err := guest.Running(); err != nil || !on {
			return cmp.Or(err, fmt.Errorf("%s was off at that moment: choose an earlier one, or read its files with tandem archive mount", vm))
		}
		return use(guest)
	})
}

func (o *openFlags) forward(c *cobra.Command, guest *isolated.Copy, ports []offeredPort) error {
	var addresses []string
	for _, p := range ports {
		target, err := o.reach.Target(guest, p.guest)
		if err != nil {
			return err
		}
		if !o.reach.AwaitPort(guest, target) && c.Context().Err() == nil {
			printWarning(c, fmt.Sprintf("the guest does not accept connections at %s: check the port, --address and --source", target.To))
		}
		go guest.Forward(p.TCPListener, target)
		addresses = append(addresses, p.Addr().String())
	}
	if len(ports) > 0 && o.command == "" {
		end := map[bool]string{false: "Ctrl-C", true: "Ctrl-A x"}[o.console]
		fmt.Fprintf(c.OutOrStdout(), "The copy answers at %s until you press %s.\n", strings.Join(addresses, " and "), end)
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

// runBeside runs a command on this machine. Its result counts only if the copy has lasted.
func runBeside(c *cobra.Command, guest *isolated.Copy, command string, p offeredPort) error {
	address, port, _ := net.SplitHostPort(p.Addr().String())
	cmd := exec.CommandContext(c.Context(), "/bin/sh", "-c", command)
	cmd.Env = append(os.Environ(), "HOST="+address, "PORT="+port)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = c.InOrStdin(), c.OutOrStdout(), c.ErrOrStderr()
	err := cmd.Run()
	_, broken := guest.Running()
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
	go func() { ended <- awaitEnd(ctx, guest); cancel() }()
	if left := (&session{term: t, woken: woken}).serve(ctx, conn); left {
		cancel()
	}
	return errors.Join(t.Close(), <-ended)
}

// awaitEnd returns when ctx ends, or with an error when the copy does.
func awaitEnd(ctx context.Context, guest *isolated.Copy) error {
	for {
		switch on, err := guest.Running(); {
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

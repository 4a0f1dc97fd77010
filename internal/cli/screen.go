// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"tandem/client"
	"tandem/internal/host"
	"tandem/internal/host/control"
	"tandem/internal/services/viewer"
	"tandem/internal/services/vnc"
)

const screenTargets = "Only a VM that boots through firmware (--firmware uefi or bios) has a screen. NAME is one of:\n" +
	"  the name of a VM of the cluster, on any of its hosts\n" +
	"  run:PID, for the tandem run with that process ID; leave it out if you have only one\n" +
	"  the paths of the --control sockets of tandem replica, such as ./a.sock ./b.sock"

// screenTarget is the VM whose screen a command shows.
type screenTarget struct {
	name    string
	dial    viewer.Dial
	timeout time.Duration // how long a lost primary's successor is waited for
}

// screenUser makes a command that uses the screen of the VM that its arguments name.
func screenUser(name, short string, use func(*cobra.Command, screenTarget) error) *cobra.Command {
	a := &asks{}
	c := &cobra.Command{Use: name + " [NAME]", Short: short, ValidArgsFunction: completeFrom(vmNames),
		RunE: func(c *cobra.Command, list []string) error {
			t, err := findScreen(list, a.client())
			if err != nil {
				return err
			}
			return use(c, t)
		}}
	a.addRun(c)
	return c
}

func findScreen(list []string, daemon *client.Client) (screenTarget, error) {
	if len(list) == 0 {
		return onlyRun()
	}
	if strings.Contains(list[0], "/") {
		return screenTarget{"replica", func(ctx context.Context) (net.Conn, error) { return dialPrimary(ctx, list) }, consoleTime}, nil
	}
	if len(list) > 1 {
		return screenTarget{}, usageError{errors.New("give the name of one VM, or the paths of control sockets, such as ./a.sock ./b.sock")}
	}
	if number, ok := strings.CutPrefix(list[0], "run:"); ok {
		pid, err := strconv.Atoi(number)
		if err != nil {
			return screenTarget{}, usageError{fmt.Errorf("%s: give the process ID that tandem run has printed, for instance run:1234", list[0])}
		}
		return runTarget(pid), nil
	}
	return screenTarget{list[0], func(ctx context.Context) (net.Conn, error) { return daemon.Screen(ctx, list[0]) }, consoleTime}, nil
}

func runTarget(pid int) screenTarget {
	return screenTarget{name: "run:" + strconv.Itoa(pid), dial: func(context.Context) (net.Conn, error) { return control.DialRun(pid) }}
}

func onlyRun() (screenTarget, error) {
	var names []string
	pids := control.Runs()
	for _, pid := range pids {
		names = append(names, runTarget(pid).name)
	}
	switch len(pids) {
	case 0:
		return screenTarget{}, usageError{errors.New("you have no tandem run with a screen: give the name of a VM of the cluster, or start tandem run with --firmware uefi or bios")}
	case 1:
		return runTarget(pids[0]), nil
	}
	return screenTarget{}, usageError{fmt.Errorf("you have several VMs with a screen: choose one of %s", strings.Join(names, ", "))}
}

// dialPrimary opens the screen at whichever control socket belongs to the primary. It asks them
// all at once, because a copy that hangs must not hide the one that has taken over.
func dialPrimary(ctx context.Context, sockets []string) (primary net.Conn, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	conns, errs := make([]net.Conn, len(sockets)), make([]error, len(sockets))
	answered := make(chan int)
	for i, path := range sockets {
		go func() {
			conns[i], errs[i] = control.DialScreen(ctx, path)
			answered <- i
		}()
	}
	var reasons []string
	for range sockets {
		switch i := <-answered; {
		case errs[i] != nil:
			reasons = append(reasons, fmt.Sprintf("%s: %v", sockets[i], errs[i]))
		case primary == nil:
			primary = conns[i]
			cancel()
		default:
			conns[i].Close()
		}
	}
	if primary == nil {
		return nil, errors.New(strings.Join(reasons, "; "))
	}
	return primary, nil
}

func screenCommand() *cobra.Command {
	var l vncListener
	c := screenUser("screen", "Show a VM's screen to VNC clients", func(c *cobra.Command, t screenTarget) error {
		password, err := l.password()
		if err != nil {
			return err
		}
		ln, err := l.open()
		if err != nil {
			return err
		}
		defer ln.Close()
		conn, err := t.dial(c.Context())
		if err != nil {
			return err
		}
		conn.Close()
		fmt.Fprintf(c.OutOrStdout(), "The screen of %s is served at %s. Press Ctrl-C to stop.\nConnect a VNC client, for example: vncviewer %s\n", t.name, ln.Addr(), clientAddress(ln.Addr()))
		s := vnc.Server{Name: t.name + " (tandem)", Password: password, Dial: t.dial.Retrying(t.timeout), Report: func(client net.Addr, err error) {
			fmt.Fprintf(c.ErrOrStderr(), "tandem: the VNC client %s was disconnected: %v\n", client, err)
		}}
		return s.Serve(c.Context(), ln)
	})
	c.Long = "Serves a VM's screen, keyboard and mouse over VNC until you press Ctrl-C. Clients stay connected\n" +
		"through failovers and live migrations.\n\n" + screenTargets + "\n\n" +
		"Only you and root can connect, unless you set a password for others.\n" +
		"VNC is not encrypted: from another host, use an SSH tunnel."
	c.Example = "  tandem screen web\n  tandem screen web --listen ./web.vnc\n  tandem screen web --listen 127.0.0.1:5901 --password-file vnc.password"
	l.add(c.Flags())
	return c
}

func screenshotCommand() *cobra.Command {
	var path string
	c := screenUser("screenshot", "Save a VM's screen as a PNG file", func(c *cobra.Command, t screenTarget) error {
		if path == "-" && term.IsTerminal(int(os.Stdout.Fd())) {
			return usageError{errors.New("--output -: standard output is a terminal; redirect it, or name a file")}
		}
		p, err := viewer.Screenshot(c.Context(), t.dial)
		if err != nil {
			return err
		}
		if path == "-" {
			return viewer.WritePNG(c.OutOrStdout(), p)
		}
		var png bytes.Buffer
		if err := viewer.WritePNG(&png, p); err != nil {
			return err
		}
		file := cmp.Or(path, strings.ReplaceAll(t.name, ":", "-")+time.Now().Format("-20060102-150405.000")+".png")
		if err := pictureOutput.mayReplace(file); err != nil {
			return err
		}
		if err := os.WriteFile(file, png.Bytes(), 0o600); err != nil {
			return fmt.Errorf("write %s: %w; name another file with --output", file, host.Why(err))
		}
		fmt.Fprintln(c.OutOrStdout(), file)
		return nil
	})
	c.Long = "Saves what a VM's screen shows as a PNG file, and prints the file's name.\n\n" + screenTargets
	c.Example = "  tandem screenshot web\n  tandem screenshot web --output web.png"
	c.Flags().StringVarP(&path, "output", "o", "", "file to write, or - for standard output (default NAME-DATE-TIME.png)")
	return c
}

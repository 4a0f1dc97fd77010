// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"tandem/client"
	"tandem/internal/base/async"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/nic"
)

// portWait has a command wait until a VM's service answers.
type portWait struct {
	port uint16
	most time.Duration
}

func (p *portWait) add(f *pflag.FlagSet) {
	f.Uint16Var(&p.port, "wait-port", 0, "wait until the guest answers on this TCP port")
	f.DurationVar(&p.most, "wait-time", 5*time.Minute, "maximum time to wait for --wait-port")
}

// check refuses a VM that no port can be reached of.
func (p *portWait) check(first nic.Card) error {
	if p.port != 0 && first.Kind() == nic.KindNone {
		return usageError{errors.New("--wait-port needs a VM with a network: give --network")}
	}
	return nil
}

// await asks for the port as tandem ssh does: through the VM's switch, wherever the VM is.
func (p *portWait) await(ctx context.Context, w io.Writer, a *asks, vm string) error {
	if p.port == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, p.most)
	defer cancel()
	daemon, began := a.client(), time.Now()
	for {
		v, err := daemon.VM(ctx, vm)
		if err == nil {
			err = p.reach(ctx, a, v)
		}
		if err == nil {
			return a.print(w, v, func(w io.Writer) {
				fmt.Fprintf(w, "%s answers at port %d, after %.1f s\n", vm, p.port, time.Since(began).Seconds())
			})
		}
		if !async.Sleep(ctx, pollEvery) {
			if context.Cause(ctx) != context.DeadlineExceeded {
				return fmt.Errorf("interrupted: %s is still starting", vm)
			}
			return fmt.Errorf("%s has not answered at port %d within %v (%w); tandem console %s shows how far the guest has booted", vm, p.port, p.most, err, vm)
		}
	}
}

func (p *portWait) reach(ctx context.Context, a *asks, v client.VMInfo) error {
	g, err := (&shell{port: p.port, ask: a}).remote(v)
	if err != nil {
		return err
	}
	conn, err := g.dial(ctx)
	if err != nil {
		return err
	}
	return conn.Close()
}

func startCommand() *cobra.Command {
	var wait portWait
	var stale staleStart
	var leave bool
	c := asking("start NAME", "Start a VM", 1, 1, "the name of a VM", func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
		daemon := a.client()
		before, unknown := daemon.VM(ctx, list[0]) // one of two servers can start a VM without a quorum
		if wait.port != 0 {
			if err := cmp.Or(unknown, wait.check(vmspec.Parse(before.Spec).FirstCard())); err != nil {
				return err
			}
		}
		if err := stale.start(ctx, c, daemon, list[0]); err != nil {
			return err
		}
		if !leave && wait.port == 0 {
			return awaitRunning(ctx, c.ErrOrStderr(), daemon, list[0], before.Epoch)
		}
		return wait.await(ctx, c.OutOrStdout(), a, list[0])
	})
	c.Long = "The command returns when the VM runs. If the VM can't start, the command fails with the cause, and the\n" +
		"order stays stored.\n\n" +
		"A VM with replicated disks starts only on a host whose copy of them is current. If that host is\n" +
		"permanently lost, --from-stale starts the VM from an older copy. The command first reports what\n" +
		"would be lost, and does nothing without --yes."
	wait.add(c.Flags())
	stale.add(c)
	c.Flags().BoolVar(&leave, "no-wait", false, noWaitHelp)
	return c
}

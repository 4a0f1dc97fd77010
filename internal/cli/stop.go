// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/base/async"
)

// guardsGuests is the first release whose daemon guards a guest's unflushed files and a VM's definition.
const guardsGuests = 12

func stopCommand() *cobra.Command {
	var leave bool
	guest := guestStop{gate: gate{since: guardsGuests}}
	c := asking("stop NAME", "Shut a VM's guest down, and power the VM off", 1, 1, "the name of a VM",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			daemon, name := a.client(), list[0]
			powerOff := func(ctx context.Context) error { return daemon.ChangeVM(ctx, name, client.VMChange{Power: new(false)}) }
			err := guest.stop(ctx, c, guestSwitches{
				shutDown: func() error { return daemon.Command(ctx, name, "shutdown") },
				cutPower: func() error { return powerOff(client.Confirmed(ctx)) },
				powerOff: func() error { return guest.unlessLossy(ctx, c, powerOff) },
			})
			if err != nil || leave {
				return err
			}
			return awaitOff(ctx, daemon, name)
		})
	c.Long = "A running guest with a disk is first asked to shut down, so that it writes its files. If it has not done so within\n" +
		"--timeout, the command asks before it cuts the power. With --yes it cuts the power at once.\n\n" +
		"The command returns when the VM is off. It fails if the VM's host has not confirmed that within " + stuckTime.String() + ".\n" +
		"The order then stays stored."
	c.Flags().BoolVar(&leave, "no-wait", false, "return once the guest has shut down and the order is stored")
	guest.add(c, "cut the power at once, and lose the files that the guest has not written to disk")
	return c
}

// unlessLossy makes a request only if it destroys nothing. A dry run comes first, so that the audit trail gets no refusal.
func (g *gate) unlessLossy(ctx context.Context, c *cobra.Command, request func(context.Context) error) error {
	found, err := g.dryRun(ctx, request)
	if errors.Is(err, client.ErrOlder) {
		err = g.accept(ctx, c, unknownLoss)
	}
	if err != nil {
		return err
	}
	if len(found.Lost) > 0 {
		return client.AskForConfirmation("%s", found.Lost[0])
	}
	return request(ctx)
}

func resetCommand() *cobra.Command {
	loss := gate{otherwise: "reboot it from inside, or use tandem stop and tandem start"}
	c := asking("reset NAME", "Reset a VM immediately, like pressing its reset button", 1, 1, "the name of a VM",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			return loss.do(ctx, c, func(ctx context.Context) error { return a.client().Command(ctx, list[0], "reset") })
		})
	c.Long = "A guest loses the files that it has not written to disk, so the command asks first, unless the guest has crashed\nor has no disk."
	loss.add(c, "accept the loss of the files that the guest has not written to disk")
	return c
}

// guestStop stops a VM without losing its guest's unflushed files, or gets a yes for that loss.
type guestStop struct {
	gate
	timeout time.Duration
}

// guestSwitches are the ways to stop one VM.
type guestSwitches struct {
	shutDown func() error // asks the guest
	powerOff func() error // asks for a confirmation while the guest may have unflushed files
	cutPower func() error
}

// askGuestAgain is the time after which a guest is asked to shut down once more. It may have been booting, or have failed over.
const askGuestAgain = 10 * time.Second

func (g *guestStop) add(c *cobra.Command, help string) {
	g.gate.add(c, help)
	c.Flags().DurationVar(&g.timeout, "timeout", time.Minute, "how long to wait for the guest to shut down")
}

func (g *guestStop) stop(ctx context.Context, c *cobra.Command, vm guestSwitches) error {
	if g.timeout <= 0 {
		return usageError{fmt.Errorf("--timeout %v: give a positive duration", g.timeout)}
	}
	if g.yes {
		return vm.cutPower()
	}
	var asked time.Time
	var unheard error
	for end := time.Now().Add(g.timeout); ; {
		err := vm.powerOff()
		loss, runs := client.Unconfirmed(err)
		if !runs {
			return err
		}
		if !asked.IsZero() && time.Now().After(end) {
			return g.giveUp(ctx, c, vm, loss, unheard)
		}
		if unheard != nil || time.Since(asked) > askGuestAgain {
			asked, unheard = time.Now(), vm.shutDown()
		}
		if !async.Sleep(ctx, pollEvery) {
			return errors.New("interrupted: the guest may have been asked to shut down, and its power was not cut")
		}
	}
}

// giveUp cuts the power of a guest that has not shut down, if the user agrees. unheard is why it could not be asked.
func (g *guestStop) giveUp(ctx context.Context, c *cobra.Command, vm guestSwitches, loss string, unheard error) error {
	why := fmt.Sprintf("the guest has not shut down within %v", g.timeout)
	if g.otherwise = "give a longer --timeout"; unheard != nil {
		why, g.otherwise = "the guest can't be asked to shut down: "+unheard.Error(), ""
	}
	if err := g.accept(ctx, c, why, loss); err != nil {
		return err
	}
	return vm.cutPower()
}

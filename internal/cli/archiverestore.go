// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/cluster/vmspec"
)

func restoreArchiveCommand() *cobra.Command {
	var r rewindFlags
	var place placeFlags
	var all bool
	c := asking("restore ADDRESS [NAME...]", "Bring back VMs from an archive, also on an empty cluster", 1, 1+maxNamed, "the address of an archive, and the names of VMs",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) (err error) {
			if all && len(list) > 1 {
				return usageError{errors.New("give --all or the names of VMs, not both")}
			}
			if r.Moment, err = r.to.moment(); err != nil {
				return err
			}
			known, err := a.client().Archives(ctx)
			if err != nil {
				return err
			}
			if r.Archive, err = place.know(c, a, list[0], r.AsOf); err != nil {
				return err
			}
			if err = r.restore(ctx, c, a, list[1:], all); r.dry && !slices.ContainsFunc(known, func(x client.Archive) bool { return x.Name == r.Archive }) {
				err = errors.Join(err, a.client().RemoveArchive(client.Confirmed(context.WithoutCancel(ctx)), r.Archive)) // only the daemon can plan, so it needed the archive
			}
			return err
		})
	c.Long = "Needs only the address, the credentials and the key. The cluster adds the archive, and each VM gets its definition, its\n" +
		"boot files, its schedules and its memory back, and goes on writing to that archive. Several VMs come back at one moment,\n" +
		"with their connections, secrets and address agents. Without NAME or --all, the VMs are listed.\n\n" +
		"Repeat the command to continue after an interruption. On a site that was replaced, it takes the work back, and downloads\nonly what has changed.\n\n" + addressHelp
	c.Example = "  tandem archive restore s3://bucket/plant --all --start\n  tandem archive restore s3://bucket/plant web db --start --network web=route:203.0.113.7\n" +
		"  tandem archive restore /mnt/nas/tandem db --key-file nas.key --to 'yesterday 23:10' --boot"
	r.to.addTime(c, "to", "moment to restore; default: the latest")
	r.add(c)
	r.to.addView(c)
	place.addAll(c)
	f := c.Flags()
	f.BoolVar(&all, "all", false, "restore every VM that was not deleted, and the targets of notifications")
	f.StringVar(&r.As, "as", "", "another name for the VM, which then has no network, backup or archive")
	f.BoolVar(&r.Start, "start", false, "start the VMs, in their start order")
	f.BoolVar(&r.Yes, "yes", false, "go on even if the VMs would disagree with others, or an original is still writing to the archive")
	return c
}

func (r *rewindFlags) restore(ctx context.Context, c *cobra.Command, a *asks, vms []string, all bool) error {
	if len(vms) == 0 && !all {
		vms, err := a.client().ArchivedVMs(ctx, r.Archive, r.AsOf)
		return cmp.Or[error](err, usageError{fmt.Errorf("name the VM to restore, or give --all; the archive has: %s", cmp.Or(strings.Join(vms, ", "), "none"))})
	}
	group := client.GroupRequest{Restore: true, All: all}
	if len(vms) != 1 || r.dry {
		return r.runGroup(ctx, c, a, group, vms)
	}
	alone := *r
	alone.As = cmp.Or(r.As, vms[0])
	err := alone.run(ctx, c, a, vms[0])
	if !client.VMExists.Is(err) || alone.As != vms[0] {
		return err
	}
	if group, invalid := r.describeGroup(c, group, vms); invalid == nil { // The VM may have been replaced, or restored by an earlier run.
		switch plan, other := a.client().PlanGroup(ctx, group); {
		case other == nil && plan.VMs[0].Action != client.PlanKeep:
			return r.runPlan(ctx, c, a, group, plan)
		case other == nil && plan.VMs[0].Replaced:
			return fmt.Errorf("%s: %s", vms[0], plan.VMs[0].Why)
		case other != nil && !client.Missing(other):
			return other
		}
	}
	return err
}

func leaveArchiveCommand() *cobra.Command {
	var all, yes bool
	var timeout time.Duration
	c := asking("leave [NAME...]", "Shut VMs down for a move to another site, and wait until their archive has everything", 0, maxNamed, "the names of VMs, or --all",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			if all == (len(list) > 0) || timeout <= 0 {
				return usageError{errors.New("give either the names of VMs or --all, and a positive --timeout")}
			}
			vms, err := leavingVMs(ctx, a.client(), list)
			if err != nil {
				return err
			}
			if err := checkLeaving(ctx, c, a, vms, yes); err != nil {
				return err
			}
			if err := leaveSite(ctx, c.ErrOrStderr(), a, vms, timeout); err != nil {
				return err
			}
			return printLeft(ctx, c.OutOrStdout(), a, vms, all)
		})
	c.Long = "Checks that the archive is up to date, shuts the guests down in the reverse of their start order, and waits until the archive\n" +
		"has their last writes. 'tandem archive restore' at the other site then loses nothing. To stay here instead, start the VMs again."
	c.Example = "  tandem archive leave --all\n  tandem archive leave web db"
	c.Flags().BoolVar(&all, "all", false, "take every VM that has an archive and was not stopped")
	c.Flags().BoolVar(&yes, "yes", false, "go on even if the VMs talk to others that stay")
	c.Flags().DurationVar(&timeout, "timeout", 5*time.Minute, "how long to wait for each guest to power off")
	return c
}

// leavingVMs returns the VMs with some names, or else all that are archived and on, in the order in which they shut down.
func leavingVMs(ctx context.Context, daemon *client.Client, names []string) (vms []client.VMInfo, err error) {
	if len(names) == 0 {
		vms, err = daemon.VMs(ctx)
		if vms = slices.DeleteFunc(vms, func(v client.VMInfo) bool { return v.Archive == nil || !v.Power }); err == nil && len(vms) == 0 {
			err = errors.New("no VM that is on has an archive: give them one with tandem set VM --archive NAME")
		}
	}
	for i := 0; i < len(names) && err == nil; i++ {
		var v client.VMInfo
		v, err = daemon.VM(ctx, names[i])
		vms = append(vms, v)
	}
	slices.SortStableFunc(vms, func(a, b client.VMInfo) int { return cmp.Compare(b.Spec.StartOrder, a.Spec.StartOrder) })
	return vms, err
}

// checkLeaving makes sure that all archives work, and asks before a VM leaves a partner behind.
func checkLeaving(ctx context.Context, c *cobra.Command, a *asks, vms []client.VMInfo, yes bool) error {
	var names, staying []string
	for _, v := range vms {
		partners, err := a.client().AwaitArchived(ctx, v.Name)
		if err != nil {
			return err
		}
		names, staying = append(names, v.Name), append(staying, partners...)
	}
	staying = slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(staying))), func(name string) bool {
		v, err := a.client().VM(ctx, name)
		return slices.Contains(names, name) || client.Missing(err) || err == nil && v.Archive == nil
	})
	if len(staying) == 0 {
		return nil
	}
	return (&gate{yes: yes}).accept(ctx, c, fmt.Sprintf("this would leave behind %s, which these VMs talk to ('tandem archive leave %s' takes them along)",
		strings.Join(staying, ", "), strings.Join(append(names, staying...), " ")))
}

func leaveSite(ctx context.Context, w io.Writer, a *asks, vms []client.VMInfo, timeout time.Duration) error {
	daemon := a.client()
	archived := func(v client.VMInfo) error { _, err := daemon.AwaitArchived(ctx, v.Name); return err }
	shutDown := func(v client.VMInfo) error {
		if v.Off() {
			return nil
		}
		if err := daemon.Command(ctx, v.Name, "shutdown"); err != nil {
			return err
		}
		return awaitPowerOff(ctx, w, a, daemon, v, timeout)
	}
	for _, step := range []func(client.VMInfo) error{shutDown, archived} {
		for _, v := range vms {
			if err := step(v); err != nil {
				return err
			}
		}
	}
	return nil
}

func printLeft(ctx context.Context, w io.Writer, a *asks, vms []client.VMInfo, all bool) error {
	archives, err := a.client().Archives(ctx)
	if err != nil {
		return err
	}
	byArchive := map[string][]string{}
	for _, v := range vms {
		name := vmspec.Parse(v.Spec).Archive().Name
		byArchive[name] = append(byArchive[name], v.Name)
	}
	return a.print(w, byArchive, func(w io.Writer) {
		fmt.Fprintln(w, "The archive has all that these VMs have done. At the other site, run:")
		for _, x := range archives {
			if names := strings.Join(byArchive[x.Name], " "); names != "" {
				fmt.Fprintf(w, "tandem archive restore '%s' %s --start\n", cmp.Or(x.Address, "ADDRESS"), map[bool]string{false: names, true: "--all"}[all])
			}
		}
	})
}

// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/base/async"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
)

// notProtected is the exit code of tandem ft status for a VM that isn't.
const notProtected = 3

func listCommand() *cobra.Command {
	return asking("list", "List the VMs of the cluster", 0, 0, "no arguments",
		func(ctx context.Context, c *cobra.Command, a *asks, _ []string) error {
			list, lost := a.client().VMs(ctx)
			if lost != nil {
				var err error
				if list, err = a.client().Here(ctx); err != nil || len(list) == 0 {
					return lost
				}
				lost = fmt.Errorf("only copies on this host are shown: %w", lost)
			}
			err := a.print(c.OutOrStdout(), list, func(w io.Writer) {
				fmt.Fprintln(w, "NAME\tSTATUS\tPRIMARY\tBACKUP\tCPUS\tMEMORY\tADDRESS\tHEALTH\t")
				for _, v := range list {
					fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%d\t%s\t%s\t%s\t\n", v.Name, statusOf(v), where(v.Primary), backupsOf(v, where), v.Spec.CPUs, size(v.Spec.Memory), guestAddress(v), healthSummary(v))
				}
			})
			return errors.Join(lost, err)
		})
}

func where(c *client.CopyInfo) string {
	if c == nil {
		return "-"
	}
	return c.Node + " (" + c.State + ")"
}

func statusOf(v client.VMInfo) string {
	if v.Template {
		return "template"
	}
	return v.Status
}

func describeVM(w io.Writer, v client.VMInfo) {
	fmt.Fprintf(w, "status\t%s\n", statusOf(v))
	describeConditions(w, v, time.Now())
	describeAnswers(w, v, time.Now())
	fmt.Fprintf(w, "epoch\t%d\nprimary\t%s\nbackup\t%s\n", v.Epoch, where(v.Primary), where(v.Backup))
	for _, c := range v.MoreBackups {
		fmt.Fprintf(w, "backup\t%s\n", where(c))
	}
	if v.Next != nil {
		fmt.Fprintf(w, "next\t%s\n", where(v.Next))
	}
	describeHealth(w, v)
	describeEvidence(w, v, time.Now())
}

func infoCommand() *cobra.Command {
	return asking("info NAME", "Show a VM's settings and status", 1, 1, "the name of a VM",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			v, lost, err := a.client().VMOrCopy(ctx, list[0])
			if err != nil {
				return err
			}
			err = a.print(c.OutOrStdout(), v, func(w io.Writer) {
				fmt.Fprintf(w, "name\t%s\nshould run\t%v\nFT\t%v\n", v.Name, v.Power, v.FT)
				describeVM(w, v)
				memory := size(v.Spec.Memory)
				if v.Spec.Target > 0 && v.Spec.Target < v.Spec.Memory {
					memory += ", of which the guest is asked to use " + size(v.Spec.Target)
				}
				fmt.Fprintf(w, "CPUs\t%d\nmemory\t%s\nimage\t%s\nkernel\t%s\n", v.Spec.CPUs, memory, v.Spec.Image, v.Spec.Kernel)
				printCards(w, v.Name, v.Spec)
				fmt.Fprintf(w, "address\t%s\n", guestAddress(v))
				printRoutedCard(w, v)
				printPackets(w, v)
				printGuestInfo(w, v.Agent)
				if r := v.Running; r != nil {
					fmt.Fprintf(w, "until it starts again\t%s, %s\n", cpusOf(r.CPUs), size(r.Memory))
				}
				if v.Spec.Firmware != "" {
					fmt.Fprintf(w, "firmware\t%s\n", v.Spec.Firmware)
				}
				if v.Spec.UUID == "" && registry.ParseVM(v.VM).WithUUID().UUID != "" { // printSettings shows one that was given
					fmt.Fprintf(w, "uuid\t%s\n", registry.ParseVM(v.VM).WithUUID().UUID)
				}
				printSettings(w, v.Spec)
				for _, d := range v.Spec.Disks {
					fmt.Fprintf(w, "disk\t%s\n", d)
				}
				for _, c := range v.Copies() {
					switch {
					case c == nil || c.Program == "":
					case c.Machine == 0: // a backup that has not received the machine yet
						fmt.Fprintf(w, "version\t%s on %s\n", c.Program, c.Node)
					default:
						fmt.Fprintf(w, "version\t%s on %s, machine version %d\n", c.Program, c.Node, c.Machine)
					}
				}
			})
			return errors.Join(lost, err)
		})
}

func printGuestInfo(w io.Writer, g *client.GuestInfo) {
	if g == nil {
		return
	}
	fmt.Fprintf(w, "guest's name\t%s\nguest's system\t%s\nguest's kernel\t%s\nguest's addresses\t%s\n",
		cmp.Or(g.HostName, "-"), cmp.Or(g.System, "-"), cmp.Or(g.Kernel, "-"), cmp.Or(strings.Join(g.Addresses, ", "), "-"))
	for _, f := range g.FileSystems {
		fmt.Fprintf(w, "file system\t%s (%s): %d of %d MiB free\n", f.MountPoint, f.Type, f.Free>>20, f.Total>>20)
	}
}

func eventsCommand() *cobra.Command {
	return asking("events NAME", "Show what happened to a VM", 1, 1, "the name of a VM",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			events, err := a.client().Events(ctx, list[0])
			if err != nil {
				return err
			}
			return printEvents(c.OutOrStdout(), a, events)
		})
}

func clusterEvents() *cobra.Command {
	return asking("events", "Show the outages of hosts, stores, switches and bridges", 0, 0, "no arguments",
		func(ctx context.Context, c *cobra.Command, a *asks, _ []string) error {
			events, err := a.client().ClusterEvents(ctx)
			if err != nil {
				return err
			}
			return printEvents(c.OutOrStdout(), a, events)
		})
}

func printEvents(w io.Writer, a *asks, events []client.Event) error {
	return a.print(w, events, func(w io.Writer) {
		for _, e := range events {
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", e.Time.Local().Format("2006-01-02 15:04:05.000"), e.Node, e.Kind, strings.ReplaceAll(e.Text, "\n", "; "))
		}
	})
}

func ftStatus() *cobra.Command {
	var wait time.Duration
	c := asking("status NAME", "Show whether a VM is protected; exit status 3 if it is not", 1, 1, "the name of a VM",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			v, err := awaitProtection(ctx, a, list[0], wait)
			if err != nil {
				return err
			}
			if err := a.print(c.OutOrStdout(), v, func(w io.Writer) { describeVM(w, v) }); err != nil {
				return err
			}
			if !v.Protected {
				return exitError(notProtected)
			}
			return nil
		})
	c.Example = "  tandem ft status web || echo not protected\n  tandem ft status web --wait 5m"
	c.Flags().DurationVar(&wait, "wait", 0, "wait up to this long for the VM to become protected")
	return c
}

// awaitProtection asks for a VM until it is protected, or the time is over.
func awaitProtection(ctx context.Context, a *asks, vm string, most time.Duration) (client.VMInfo, error) {
	for end := time.Now().Add(most); ; {
		v, _, err := a.client().VMOrCopy(ctx, vm)
		if err != nil || v.Paired || !time.Now().Before(end) {
			return v, err
		}
		if !async.Sleep(ctx, pollEvery) {
			return v, nil
		}
	}
}

// guestAddress returns the addresses of a VM's routed card, or else the one that its guest was seen to use.
func guestAddress(v client.VMInfo) string {
	var list []string
	card, _ := vmspec.Parse(v.Spec).Route()
	for _, ip := range card.Addresses {
		list = append(list, ip.String())
	}
	return cmp.Or(strings.Join(list, ","), v.Address, "-")
}

// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/cli/assemble"
	"tandem/internal/cluster/node/diskuse"
	"tandem/internal/host/nbd"
	"tandem/internal/host/volume"
)

// storeDisk is an export as tandem store list shows it.
type storeDisk struct {
	Name  string `json:"name"`
	Disk  string `json:"disk"` // its address
	Bytes uint64 `json:"bytes"`
	VM    string `json:"vm,omitempty"` // that it is kept for
	Epoch uint64 `json:"epoch,omitempty"`
	Error string `json:"error,omitempty"` // why it can't be opened
}

// aboutDisk makes a command about an export of a store that serves.
func aboutDisk(use, short, long, example string, min, max int, what string, run func(ctx context.Context, c *cobra.Command, o *output, list []string) error) *cobra.Command {
	o := &output{}
	c := &cobra.Command{Use: use, Short: short, Long: long, Example: example, Args: args(min, max, what),
		RunE: func(c *cobra.Command, list []string) error {
			if err := o.check(); err != nil {
				return err
			}
			if !nbd.IsURL(list[0]) {
				return usageError{fmt.Errorf("%s: give an nbd:// address", list[0])}
			}
			ctx, cancel := context.WithTimeout(c.Context(), assemble.StorePatience)
			defer cancel()
			return run(ctx, c, o, list)
		}}
	o.add(c)
	return c
}

// look opens an export for a moment.
func look(ctx context.Context, disk string) (d storeDisk, owner nbd.Owner, err error) {
	x, err := nbd.DialReader(ctx, disk, func() {})
	if err != nil {
		return d, owner, err
	}
	defer x.Close()
	owner = x.Owner()
	return storeDisk{Disk: disk, Bytes: x.Size(), VM: owner.VM, Epoch: owner.Epoch}, owner, nil
}

// told shows what has become of a disk.
func told(ctx context.Context, c *cobra.Command, o *output, disk, what string) error {
	d, _, err := look(ctx, disk)
	if err != nil {
		return err
	}
	d.Name = disk[strings.LastIndexByte(disk, '/')+1:]
	return o.print(c.OutOrStdout(), d, func(w io.Writer) { fmt.Fprintf(w, "%s %s %s\n", disk, what, size(int64(d.Bytes))) })
}

func storeCreateCommand() *cobra.Command {
	return aboutDisk("create DISK SIZE", "Create an empty disk in a running store",
		"Creates NAME.raw in the store's --dir and serves it immediately.\nThe file takes up space only as it is written.\n"+
			"tandem create NAME --disk DISK --disk-size SIZE does the same for a new VM.",
		"  tandem store create "+onStore("10.0.0.5/data")+" 20G\n  tandem disk attach web "+onStore("10.0.0.5/data"), 2, 2, "the nbd:// address of the new disk, and its size",
		func(ctx context.Context, c *cobra.Command, o *output, list []string) error {
			n, err := sizeOf("SIZE", list[1])
			if err != nil {
				return err
			}
			if err := nbd.Make(ctx, list[0], n); err != nil {
				return err
			}
			return told(ctx, c, o, list[0], "is an empty disk of")
		})
}

func storeResizeCommand() *cobra.Command {
	return aboutDisk("resize DISK SIZE", "Grow a disk in a store",
		"Use this for a disk that no running VM uses. Otherwise use tandem disk resize, which grows the disk\nand also notifies the guest.",
		"  tandem store resize "+onStore("10.0.0.5/data")+" 40G", 2, 2, "the nbd:// address of a disk, and a size",
		func(ctx context.Context, c *cobra.Command, o *output, list []string) error {
			n, err := sizeOf("SIZE", list[1])
			if err != nil {
				return err
			}
			if err := nbd.Grow(ctx, list[0], n); err != nil {
				return err
			}
			return told(ctx, c, o, list[0], "has")
		})
}

func storeDeleteCommand() *cobra.Command {
	var loss gate
	var daemon asks
	c := aboutDisk("delete DISK", "Delete a disk and all its data from a store",
		"Deletes an unused disk from the store's --dir. If the disk has data or belongs to a VM, the command\n"+
			"asks for a yes. On a host of a cluster, the disk of a VM with deletion protection is refused.",
		"  tandem store delete "+onStore("10.0.0.5/data"), 1, 1, "the nbd:// address of a disk",
		func(ctx context.Context, c *cobra.Command, o *output, list []string) error {
			d, owner, err := look(ctx, list[0])
			if err != nil {
				return err
			}
			if err := checkUnprotected(ctx, daemon.client(), list[0], owner); err != nil {
				return err
			}
			if owner.Known() {
				err = loss.accept(ctx, c, fmt.Sprintf("disk %s belongs to the VM %s, which cannot start without it", list[0], owner.VM))
			} else if why := diskuse.WhyNotEmpty(ctx, list[0]); why != "" {
				err = loss.accept(ctx, c, fmt.Sprintf("disk %s %s, which would be lost", list[0], why))
			}
			if err != nil {
				return err
			}
			if err := nbd.Remove(ctx, list[0], owner.User); err != nil {
				return err
			}
			return o.print(c.OutOrStdout(), d, func(w io.Writer) { fmt.Fprintf(w, "%s is deleted\n", list[0]) })
		})
	loss.add(c, "delete the disk even if it has data or belongs to a VM")
	daemon.addRun(c)
	return c
}

// checkUnprotected refuses a disk of a VM with deletion protection. A store does not know of that setting, so the local daemon is asked.
// A machine that is in no cluster has nobody to ask, and a lost cluster must not keep its disks from being freed.
func checkUnprotected(ctx context.Context, daemon *client.Client, disk string, owner nbd.Owner) error {
	ctx, cancel := context.WithTimeout(ctx, assemble.StorePatience/2)
	defer cancel()
	info, _ := daemon.Info(ctx)
	vms, _ := daemon.VMs(ctx)
	for _, v := range vms {
		owns := owner.Realm == info.Cluster && owner.VM == v.Name
		has := slices.ContainsFunc(v.Spec.Disks, func(d client.Disk) bool { return volume.Parse(d).Address() == disk })
		if v.Spec.DeletionProtection && (owns || has) {
			return fmt.Errorf("disk %s belongs to %s, which has deletion protection: if you mean this, first run 'tandem set %s --deletion-protection=false'", disk, v.Name, v.Name)
		}
	}
	return nil
}

func storeListCommand() *cobra.Command {
	return aboutDisk("list STORE", "List a store's disks and the VMs that they belong to", "",
		"  tandem store list "+onStore("10.0.0.5")+"\n  tandem store list nbd://127.0.0.1", 1, 1, "the nbd:// address of a store",
		func(ctx context.Context, c *cobra.Command, o *output, args []string) error {
			names, err := nbd.List(ctx, args[0])
			if err != nil {
				return err
			}
			list := []storeDisk{}
			for _, name := range names {
				at := diskAt(args[0], name)
				d, _, err := look(ctx, at)
				if err != nil {
					d = storeDisk{Disk: at, Error: err.Error()}
				}
				d.Name = name
				list = append(list, d)
			}
			return o.print(c.OutOrStdout(), list, func(w io.Writer) {
				fmt.Fprintln(w, "NAME\tSIZE\tVM\tDISK")
				for _, d := range list {
					fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", d.Name, size(int64(d.Bytes)), cmp.Or(d.VM, "-"), strings.TrimSpace(d.Disk+" "+d.Error))
				}
			})
		})
}

// diskAt is the address of an export of the server that another address names.
func diskAt(server, name string) string {
	address, query, has := strings.Cut(server, "?")
	scheme, rest, _ := strings.Cut(address, "://")
	host, _, _ := strings.Cut(rest, "/")
	address = scheme + "://" + host + "/" + name
	if has {
		address += "?" + query
	}
	return address
}

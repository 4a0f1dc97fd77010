// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/base/bytesize"
	"tandem/internal/cluster/observe"
	"tandem/internal/host/control"
)

// controls are what a replica's control socket can be asked for.
var controls = []struct {
	name     string
	argument string // what it takes
	do       func(c *control.Client, arg string) error
}{
	{"stop", "", func(c *control.Client, _ string) error { return c.PowerOff() }},
	{"shutdown", "", func(c *control.Client, _ string) error { return c.Shutdown() }},
	{"reset", "", func(c *control.Client, _ string) error { return c.Reset() }},
	{"cpu-share", "a number of thousandths", func(c *control.Client, arg string) error {
		n, err := strconv.Atoi(arg)
		if err != nil {
			return usageError{fmt.Errorf("cpu-share %s: give a number of thousandths of one CPU", arg)}
		}
		return c.SetCPUShare(n)
	}},
	{"memory", "a size", func(c *control.Client, arg string) error {
		n, err := bytesize.Parse(arg)
		if err != nil {
			return usageError{fmt.Errorf("memory %s: %w", arg, err)}
		}
		return c.Do(control.SetMemory{Bytes: n})
	}},
	{"disk-resize", "N:SIZE", func(c *control.Client, arg string) error {
		slot, size, _ := strings.Cut(arg, ":")
		n, err := strconv.Atoi(slot)
		bytes, err2 := bytesize.Parse(size)
		if err != nil || err2 != nil {
			return usageError{fmt.Errorf("disk-resize %s: give the disk's number and its new size, for instance 0:20G", arg)}
		}
		return c.ResizeDisk(n, bytes)
	}},
	{"disk-attach", "N:URL", func(c *control.Client, arg string) error {
		n, disk, err := diskArgument("disk-attach", arg)
		if err != nil {
			return err
		}
		return c.InsertDisk(n, disk)
	}},
	{"disk-detach", "the disk's number", onDisk("disk-detach", (*control.Client).EjectDisk)},
	{"disk-move", "N:URL", func(c *control.Client, arg string) error {
		n, disk, err := diskArgument("disk-move", arg)
		if err != nil {
			return err
		}
		return c.Do(control.MoveDisk{Slot: n, To: disk})
	}},
	{"disk-settle", "the disk's number", onDisk("disk-settle", (*control.Client).SettleDisk)},
	{"disk-stay", "", func(c *control.Client, _ string) error { return c.Do(control.CancelMove{}) }},
	{"snapshot", "", func(c *control.Client, _ string) error {
		return c.Do(control.TakeSnapshot{Number: uint64(time.Now().UnixMilli())})
	}},
	{"switch", "", func(c *control.Client, _ string) error { return c.Switch() }},
	{"detach", "", func(c *control.Client, _ string) error { return c.Detach() }},
	{"switch-to", "a backup's token", (*control.Client).SwitchTo},
	{"detach-backup", "a backup's token", (*control.Client).DetachBackup},
	{"resume", "", func(c *control.Client, _ string) error { return c.Resume() }},
	{"report", "", func(c *control.Client, _ string) error { return c.ReportDiskErrors() }},
	{"test-failover", "", func(c *control.Client, _ string) error { return c.TestFailover() }},
}

// diskArgument reads a slot and an address.
func diskArgument(command, arg string) (slot int, disk string, err error) {
	number, disk, _ := strings.Cut(arg, ":")
	if slot, err = strconv.Atoi(number); err != nil || disk == "" {
		return 0, "", usageError{fmt.Errorf("%s %s: give the disk's number and its address, for instance 1:nbd://10.0.0.5/data", command, arg)}
	}
	return slot, disk, nil
}

// onDisk is a command whose argument is a slot.
func onDisk(command string, do func(*control.Client, int) error) func(*control.Client, string) error {
	return func(c *control.Client, arg string) error {
		n, err := strconv.Atoi(arg)
		if err != nil {
			return usageError{fmt.Errorf("%s %s: give the disk's number", command, arg)}
		}
		return do(c, n)
	}
}

func ctlCommand() *cobra.Command {
	var guest guestStop
	names := []string{"status"}
	for _, k := range controls {
		names = append(names, k.name)
	}
	c := &cobra.Command{
		Use:   "ctl SOCKET COMMAND [ARGUMENT]",
		Short: "Send a command to one copy of a VM through its control socket",
		Long: "The status command prints the status of either copy. The primary also accepts:\n" +
			"  stop           shut the guest down, or with --yes cut its power: both copies exit\n" +
			"  shutdown       press the power button: the guest is asked to shut down\n" +
			"  reset          press the reset button (needs --yes)\n" +
			"  cpu-share N    limit the VM to N thousandths of one CPU, on whichever host it runs\n" +
			"  memory SIZE    ask the guest to use only SIZE of its memory, and to return the rest\n" +
			"  disk-resize N:SIZE  grow disk N; the first disk is 0\n" +
			"  disk-attach N:URL  attach a disk to the empty drive N\n" +
			"  disk-detach N  detach the disk from drive N; the guest must have unmounted it\n" +
			"  disk-move N:URL  copy disk N to URL while the VM uses it; status shows the progress\n" +
			"  disk-settle N  stop using the old disk, once future starts of the VM will use the new one\n" +
			"  disk-stay      cancel a move that is still copying\n" +
			"  snapshot       take a snapshot in the --snapshots directory; if there is a backup, it takes\n" +
			"                 the snapshot, and its status shows the progress\n" +
			"  switch         make the backup the primary; this copy exits\n" +
			"  detach         stop all backups; this copy continues alone\n" +
			"  switch-to OWNER  like switch, to one of several backups; status lists their tokens\n" +
			"  detach-backup OWNER  stop one of several backups, or a passive follower\n" +
			"  resume         if a disk error paused the VM: retry the request and continue\n" +
			"  report         if a disk error paused the VM: pass the error to the guest and continue\n" +
			"  test-failover  kill this copy as kill -9 would, so that the backup takes over (needs --yes)",
		Args: args(2, 3, "SOCKET COMMAND [ARGUMENT]"),
		RunE: func(c *cobra.Command, a []string) error {
			client := control.NewClient(a[0])
			if a[1] == "status" {
				s, err := client.Status()
				if err != nil {
					return fmt.Errorf("ask the replica at %s: %w", a[0], err)
				}
				out := json.NewEncoder(c.OutOrStdout())
				out.SetIndent("", "  ")
				return out.Encode(s)
			}
			for _, k := range controls {
				switch {
				case k.name != a[1]:
				case (k.argument != "") != (len(a) == 3):
					return usageError{fmt.Errorf("%s takes %s", k.name, cmp.Or(k.argument, "no argument"))}
				case k.name == "test-failover" && !guest.yes:
					return usageError{fmt.Errorf("test-failover kills this copy of the VM: add --yes to confirm")}
				case k.name == "stop":
					return guest.stop(c.Context(), c, switchesOf(client))
				case k.name == "reset":
					if err := guest.accept(c.Context(), c, observe.UnflushedFiles("the VM")); err != nil {
						return err
					}
					return k.do(client, "")
				default:
					return k.do(client, a[len(a)-1])
				}
			}
			return usageError{fmt.Errorf("there is no command %s: choose one of %s", a[1], strings.Join(names, ", "))}
		},
	}
	guest.add(c, "with stop and reset: lose the guest's unflushed files; with test-failover: kill the process")
	return c
}

// switchesOf returns the ways to stop the VM of a primary. Its process exits once the guest has powered off.
func switchesOf(primary *control.Client) guestSwitches {
	var asked bool
	return guestSwitches{
		shutDown: func() error { asked = true; return primary.Shutdown() },
		cutPower: primary.PowerOff,
		powerOff: func() error {
			switch s, err := primary.Status(); {
			case asked && (errors.Is(err, syscall.ENOENT) || errors.Is(err, syscall.ECONNREFUSED)):
				return nil
			case !asked && (err != nil || s.Role != observe.RolePrimary), err == nil && s.Crash != nil && s.Crash.Down != "":
				return primary.PowerOff()
			}
			return client.AskForConfirmation("%s", observe.UnflushedFiles("the VM"))
		},
	}
}

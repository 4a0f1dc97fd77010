// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/base/bytesize"
	"tandem/internal/cli/assemble"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/nic"
	"tandem/internal/host/volume"
	"tandem/internal/image"
)

// vmCommands are those about the VMs of a cluster.
func vmCommands() []*cobra.Command {
	ft := &cobra.Command{Use: "ft", Short: "Manage a VM's fault tolerance (FT)"}
	group(ft,
		ftEnable(), ftDisable(), ftStatus(), acceptCommand(), testFailover(),
		moveCommand("migrate-backup", "Move a VM's backup to another host", "The old backup stops only when the new one can take over, so the VM stays protected. If no other\n"+
			"server has room for that, the command prints a warning before it starts.", "backup"))
	disk := &cobra.Command{Use: "disk", Short: "Manage the disks of VMs"}
	group(disk, attachCommand(), detachCommand(), moveDiskCommand(), resizeCommand(), verifyDiskCommand(), listDisksCommand(), deleteDiskCommand(), acceptDriveCommand())
	return []*cobra.Command{createCommand(), setCommand(), cloneCommand(), templateCommand(), disk, cdromCommand(), linkCommand(), snapshotCommand(), archiveCommand(), rewindCommand(), taskCommand(),
		startCommand(),
		stopCommand(),
		deleteCommand(),
		moveCommand("migrate", "Move a running VM to another host (live migration)", "The VM is copied to the target host, unless it has a backup there, and that copy takes over. Network\n"+
			"connections stay open.\n\n"+
			"A VM with FT first gets one more backup, so that it stays protected throughout. That needs a third\n"+
			"server. If it is impossible, the command prints a warning before it starts, and the VM is unprotected\n"+
			"until it has a new backup.", "primary"),
		resetCommand(),
		shutdownCommand(), memoryCommand(),
		consoleCommand(), screenCommand(), screenshotCommand(), sendKeysCommand(), sshCommand(), statusCommand(), muteCommand(), unmuteCommand(), secretCommand(), explainCommand(), manualCommand(), listCommand(), infoCommand(), eventsCommand(), auditCommand(), fenceCommand(), addressCommand(), ft}
}

func createCommand() *cobra.Command {
	q := client.CreateRequest{}
	s := &q.Spec
	var diskSize string
	var drives uint8
	var dry, leave bool
	var wait portWait
	c := asking("create NAME", "Create a VM in the cluster", 1, 1, "a name",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			q.Name = list[0]
			if c.Flags().Changed("backups") && (!q.FT || s.Backups == 0) {
				return usageError{errors.New("--backups is for a VM with fault tolerance: give --ft, and choose 1 or 2 backups")}
			}
			if err := takeSizes(s, diskSize); err != nil {
				return err
			}
			for _, path := range []*string{&s.Image, &s.Kernel, &s.Initrd, &s.Firmware} {
				if path == &s.Firmware && image.IsFirmwareKind(*path) {
					continue
				}
				if *path != "" && (path != &s.Image || strings.ContainsRune(*path, '/')) {
					whole, err := filepath.Abs(*path)
					if err != nil {
						return err
					}
					*path = whole
				}
			}
			if err := absoluteDisc(s); err != nil {
				return err
			}
			s.Arch = assemble.GuestArch(s)
			if s.AVX512 || image.IsFirmwareKind(s.Firmware) { // wherever image and kernel are
				s.Arch = string(image.AMD64)
			}
			free := max(0, vmspec.Parse(*s).FreeSlots())
			if !c.Flags().Changed("drives") {
				free = min(free, vmspec.Parse(*s).DefaultDrives())
			}
			if c.Flags().Changed("drives") && int(drives) > free {
				return usageError{fmt.Errorf("--drives %d is too many for a VM with %d disks: give at most %d", drives, len(s.Disks), free)}
			}
			for range min(int(drives), free) {
				s.Disks = append(s.Disks, vmspec.Parse(*s).NewDrive().Text())
			}
			if err := wait.check(vmspec.Parse(*s).FirstCard()); err != nil {
				return err
			}
			if s.Image != "" {
				q.FromImage = append(assemble.LeftToImage(c.Flags()), "check_commands")
			}
			if dry {
				return try(ctx, c.OutOrStdout(), a, q)
			}
			q.Start, s.Service = q.Start || wait.port != 0, cmp.Or(s.Service, wait.port)
			began := time.Now()
			task := a.waiter(c.ErrOrStderr())
			if err := task.ask(ctx, func(ctx context.Context) error { return a.client().Create(ctx, q) }); err != nil {
				return err
			}
			warnOfSinglePoints(ctx, c, a, q.Name)
			printWarnings(ctx, c.ErrOrStderr(), a.client(), q.Name, began)
			var err error
			if task.exists(ctx) {
				err = awaitDisks(ctx, c, a, task, leave, q.Name, 0)
			} else if q.Start && !leave {
				err = awaitRunning(ctx, c.ErrOrStderr(), a.client(), q.Name, 0)
			}
			if err != nil {
				return err
			}
			return wait.await(ctx, c.OutOrStdout(), a, q.Name)
		})
	c.Long = "Creates a VM in the cluster from an image or a kernel. The VM stays off until you run tandem start,\n" +
		"unless you give --start. With --ft it is fault tolerant: a backup runs on a second host and takes\n" +
		"over if the primary's host fails.\n\n" +
		"With two servers and a witness, give the VM a replicated disk and a routed card (--network\n" +
		"route:ADDRESS). The VM then has no single point of failure, and the servers need no change to their\n" +
		"network. Use a bridge only if the guest needs broadcasts, VLANs or the LAN's DHCP server.\n\n" +
		"The first replicated disk is filled from the image, and is as large as the image's disk unless you\n" +
		"give a size. Additional disks start empty and need a size.\n\n" +
		"A VM from an imported machine gets that machine's disks, network cards, UUID, CPUs and memory, unless\n" +
		"flags say otherwise. One --disk replicated is enough for all disks. Give one --network for each card."
	f := c.Flags()
	f.BoolVar(&dry, "dry-run", false, "create nothing; only show where the VM would start, or why it could not")
	vmspec.AddFlags(f, s, vmspec.Create)
	f.Lookup("engine").DefValue, f.Lookup("terminal").DefValue = "", "" // as released; their help names the defaults
	f.Uint8Var(&drives, "drives", 2, "number of empty drives, for adding disks with tandem disk attach while the VM runs")
	f.StringVar(&diskSize, "disk-size", "", "size of the disks that are created, replicated or in a store; the first one is filled from the image")
	f.BoolVar(&q.FT, "ft", false, "enable fault tolerance: run a backup that can take over at any moment")
	f.BoolVar(&q.Start, "start", false, "start the VM immediately")
	f.BoolVar(&leave, "no-wait", false, "return without waiting for the disks and the start; tandem info NAME shows the progress")
	wait.add(f)
	return c
}

// diskTexts converts the values of --disk.
func diskTexts(values []string) (list []client.Disk) {
	for _, text := range values {
		list = append(list, client.Disk(text))
	}
	return list
}

// takeSizes notes how large disks are to be: by ,size= behind one, or for all by --disk-size.
func takeSizes(s *client.Spec, all string) (err error) {
	sizes, given := make([]uint64, len(s.Disks)), all != ""
	for i, disk := range volume.ParseAll(s.Disks) {
		text := all
		if _, own, has := strings.CutLast(disk.String(), ",size="); has {
			text, _, _ = strings.Cut(own, ",")
			s.Disks[i], given = disk.Without("size").Text(), true
		}
		if text == "" || disk.IsEmpty() {
			continue
		}
		if sizes[i], err = sizeOf("disk-size", text); err != nil {
			return err
		}
	}
	if given {
		s.Sizes = sizes
	}
	return nil
}

func cpusOf(n int) string {
	if n == 1 {
		return "1 CPU"
	}
	return fmt.Sprintf("%d CPUs", n)
}

// try says what would come of a VM.
func try(ctx context.Context, w io.Writer, a *asks, q client.CreateRequest) error {
	v, err := a.client().Try(ctx, q)
	if err != nil {
		return err
	}
	if v.Primary == nil {
		return fmt.Errorf("%s would not start now: %s", v.Name, cmp.Or(v.Detail, v.Status))
	}
	return a.print(w, v, func(w io.Writer) {
		fmt.Fprintf(w, "%s would start on %s\n", v.Name, v.Primary.Node)
		printSinglePoints(w, v)
	})
}

// sizeOf reads what a flag gives as a size.
func sizeOf(flag, text string) (uint64, error) {
	n, err := bytesize.Parse(text)
	if err != nil {
		return 0, usageError{fmt.Errorf("--%s %s: %w", flag, text, err)}
	}
	return n, nil
}

// printCards prints a line for each network card of a cluster's VM, and then their MAC addresses.
func printCards(w io.Writer, name string, s client.Spec) {
	cards := nic.WithMACs(vmspec.Parse(s).Cards, nic.MAC(name, assemble.NetworkIndex))
	if len(cards) == 0 {
		fmt.Fprintf(w, "network\t%s\n", s.Network)
	}
	for _, network := range s.Networks() {
		fmt.Fprintf(w, "network\t%s\n", network)
	}
	for _, c := range cards {
		fmt.Fprintf(w, "MAC address\t%v\n", c.MAC)
	}
}

// absoluteDisc makes the paths of --cdrom and --second-cdrom absolute, for a daemon.
func absoluteDisc(s *client.Spec) (err error) {
	for drive, path := range s.CDROMs() {
		if err == nil && vmspec.Parse(*s).Disc(drive) != "" {
			*path, err = filepath.Abs(*path)
		}
	}
	return err
}

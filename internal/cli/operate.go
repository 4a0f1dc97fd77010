// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/base/async"
	"tandem/internal/cluster"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/term"
	"tandem/internal/host/volume"
)

// The commands about a VM that runs.

func shutdownCommand() *cobra.Command {
	var timeout time.Duration
	c := asking("shutdown NAME", "Ask a guest to shut down, and wait until it has powered off", 1, 1, "the name of a VM",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			if timeout <= 0 {
				return usageError{fmt.Errorf("--timeout %v: give a positive duration", timeout)}
			}
			daemon := a.client()
			before, err := daemon.VM(ctx, list[0])
			if err != nil {
				return err
			}
			if err := daemon.Command(ctx, list[0], "shutdown"); err != nil {
				return err
			}
			return awaitPowerOff(ctx, c.OutOrStdout(), a, daemon, before, timeout)
		})
	c.Long = "Asks the guest agent to power off, or presses the VM's power button if no agent does. The guest decides\n" +
		"how to react to that: systemd, and the init in images that tandem builds, stop all programs and power off.\n" +
		"The VM then stays off until you start it again. If the guest ignores the request, it keeps running and the\n" +
		"exit status is 1."
	c.Flags().DurationVar(&timeout, "timeout", time.Minute, "how long to wait for the guest to power off")
	return c
}

// awaitPowerOff waits until a VM that was asked to shut down has no copy that runs.
func awaitPowerOff(ctx context.Context, w io.Writer, a *asks, c *client.Client, before client.VMInfo, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	began := time.Now()
	for {
		v, err := c.VM(ctx, before.Name)
		if err == nil && (v.Primary == nil || v.Primary.State == cluster.PoweredOff.String()) {
			return a.print(w, v, func(w io.Writer) {
				fmt.Fprintf(w, "%s has powered off, after %v\n", v.Name, time.Since(began).Round(100*time.Millisecond))
			})
		}
		if !async.Sleep(ctx, pollEvery) {
			if context.Cause(ctx) != context.DeadlineExceeded {
				return fmt.Errorf("interrupted: the guest was asked to shut down; tandem info %s shows whether the guest powers off", before.Name)
			}
			return fmt.Errorf("%s has not powered off within %v: the guest is still shutting down, or ignores the power button; tandem stop %s --yes cuts its power",
				before.Name, timeout, before.Name)
		}
	}
}

func resizeCommand() *cobra.Command {
	c := asking("resize NAME SLOT SIZE", "Grow a VM's disk", 3, 3, "the name of a VM, the number of its disk and a size",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			slot, err := strconv.Atoi(list[1])
			if err != nil {
				return usageError{fmt.Errorf("disk %s: give its number; the first one is 0", list[1])}
			}
			size, err := sizeOf("SIZE", list[2])
			if err != nil {
				return err
			}
			return a.client().Resize(ctx, list[0], client.ResizeRequest{Slot: slot, Bytes: size})
		})
	c.Long = "Grows the disk in its store or on both hosts, and then notifies the guest, at the same instruction\n" +
		"on both copies. SLOT is the number of the disk, starting at 0. Grow the file systems with the\n" +
		"guest's own tools, for example resize2fs /dev/vda. The VM may be running or off. A disk cannot\n" +
		"shrink."
	return c
}

func attachCommand() *cobra.Command {
	slot := -1
	c := asking("attach NAME DISK", "Attach a disk to an empty drive of a VM", 2, 2, "the name of a VM, and replicated,size=SIZE or an nbd:// address",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			spec := client.Spec{Disks: diskTexts(list[1:])}
			if err := takeSizes(&spec, ""); err != nil {
				return err
			}
			q := client.AttachRequest{Disk: spec.Disks[0]}
			if len(spec.Sizes) > 0 {
				q.Bytes = spec.Sizes[0]
			}
			before, _ := a.client().VM(ctx, list[0])
			if c.Flags().Changed("drive") {
				q.Slot = &slot
			}
			if err := a.client().Attach(ctx, list[0], q); err != nil {
				return err
			}
			if volume.Parse(q.Disk).IsReplicated() {
				tellNewBackup(c.ErrOrStderr(), before)
			}
			warnOfSinglePoints(ctx, c, a, list[0])
			return nil
		})
	c.Long = "The guest sees an empty drive (a disk of size zero) become the new disk, at the same instruction on\n" +
		"both copies. The number of drives is fixed when the VM is created: see tandem create --drives. The\n" +
		"VM may be running or off.\n\n" +
		"DISK is replicated,size=SIZE for a new replicated disk, replicated:ID for one that was detached, or\n" +
		"the nbds:// or nbd:// address of a disk on a store. Attaching a replicated disk gives the VM a new\n" +
		"backup, and the VM is unprotected for the seconds that this takes. With ',flush=one' after a replicated\n" +
		"disk, its flushes do not wait for the backup's copy from the VM's next start on."
	c.Flags().IntVar(&slot, "drive", -1, "number of the drive; without this flag, the first empty drive")
	return c
}

func detachCommand() *cobra.Command {
	loss := gate{otherwise: "unmount the disk in the guest or stop the VM first"}
	c := asking("detach NAME SLOT", "Detach a disk from a VM", 2, 2, "the name of a VM and the number of its disk",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			slot, err := strconv.Atoi(list[1])
			if err != nil {
				return usageError{fmt.Errorf("disk %s: give its number; the first one is 0", list[1])}
			}
			daemon := a.client()
			v, _ := daemon.VM(ctx, list[0]) // if that fails, so does the request
			if err := loss.do(ctx, c, func(ctx context.Context) error { return daemon.Detach(ctx, list[0], client.DetachRequest{Slot: slot}) }); err != nil {
				return err
			}
			if disk := vmspec.Parse(v.Spec).Disk(slot); disk.IsReplicated() {
				tellKept(c.ErrOrStderr(), disk.Address())
				tellNewBackup(c.ErrOrStderr(), v)
			}
			return nil
		})
	c.Long = "Unmount the disk in the guest first. While the VM runs, the command asks for a yes unless the disk is\n" +
		"blank or has only unmounted ext3 or ext4 file systems, because other formats do not record whether they\n" +
		"are in use. The data on the disk is kept, and its drive remains in the VM, empty."
	loss.add(c, "detach the disk even if the guest may have it mounted")
	return c
}

func moveDiskCommand() *cobra.Command {
	var leave, cancel bool
	loss := gate{otherwise: "choose an empty disk"}
	c := asking("move NAME SLOT DISK", "Move a disk of a running VM to another store, or convert it to or from a replicated disk", 1, 3, "the name of a VM, the number of its disk, and an nbd:// address or replicated",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			daemon := a.client()
			switch {
			case cancel && len(list) == 1:
				return daemon.StayDisk(ctx, list[0])
			case cancel || len(list) != 3:
				return usageError{errors.New("give NAME SLOT DISK, or NAME --cancel")}
			}
			slot, err := strconv.Atoi(list[1])
			if err != nil {
				return usageError{fmt.Errorf("disk %s: give its number; the first one is 0", list[1])}
			}
			before, _ := daemon.VM(ctx, list[0])
			move, err := loss.pass(ctx, c, func(ctx context.Context) error {
				return daemon.MoveDisk(ctx, list[0], client.DiskMoveRequest{Slot: slot, Disk: client.Disk(list[2])})
			})
			if err != nil {
				return err
			}
			task := a.waiter(c.ErrOrStderr())
			if err := task.ask(ctx, move); err != nil {
				return err
			}
			if err := task.join(ctx, list[0], client.TaskDiskMove); err != nil {
				return err
			}
			if err := task.waitUnless(ctx, leave, nil); err != nil || leave {
				return err
			}
			if v, err := task.vm(ctx, list[0]); err == nil {
				fmt.Fprintf(c.ErrOrStderr(), "disk %d of %s is %s now\n", slot, v.Name, vmspec.Parse(v.Spec).Disk(slot).Address())
			}
			to := volume.Parse(list[2])
			if old := vmspec.Parse(before.Spec).Disk(slot); old.IsReplicated() || to.IsReplicated() {
				tellKept(c.ErrOrStderr(), old.Address())
				tellNewBackup(c.ErrOrStderr(), before)
			}
			if !to.IsReplicated() {
				warnOfSinglePoints(ctx, c, a, list[0])
			}
			return nil
		})
	c.Long = "Copies the disk while the guest uses it, whether or not the VM is protected. Writes then go to both\n" +
		"disks until the VM's definition names the new disk, and only to the new disk after that. If the\n" +
		"new disk has data, the command asks for a yes. The old disk keeps the data that it had when the move\n" +
		"ended. If the primary fails during the copy, the disk stays where it was: run the command again.\n\n" +
		"If the old or the new disk is replicated, the VM gets a new backup after the copy. The VM is\n" +
		"unprotected until that backup has received the VM's memory and, if the new disk is replicated, its\n" +
		"own copy of the disk."
	c.Flags().BoolVar(&leave, "no-wait", false, "return without waiting; tandem events NAME shows the result")
	loss.add(c, "overwrite the data on the new disk")
	c.Flags().BoolVar(&cancel, "cancel", false, "cancel a move that is still copying")
	return c
}

// moveCommand moves a copy, and waits until it is there.
func moveCommand(use, short, long, role string) *cobra.Command {
	var to, from string
	var leave, dry bool
	c := asking(use+" NAME --to NODE", short, 1, 1, "the name of a VM", func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
		if to == "" {
			return usageError{fmt.Errorf("--to is missing: name the host; tandem nodes lists them")}
		}
		q := client.MoveRequest{Role: role, To: to, From: from}
		if dry {
			return tryMove(ctx, c.OutOrStdout(), a, list[0], q)
		}
		before, _ := a.client().VM(ctx, list[0]) // the move reports any error
		v, err := moveCopy(ctx, c.ErrOrStderr(), a, list[0], q, leave)
		if err != nil || leave {
			return err
		}
		if role == "primary" && before.GuestAnswers.Verdict == client.Yes {
			v = awaitAnswer(ctx, c.ErrOrStderr(), a.client(), v)
		}
		return a.print(c.OutOrStdout(), v, func(w io.Writer) { describeVM(w, v) })
	})
	c.Long = long
	c.Flags().StringVar(&to, "to", "", "host to move the "+role+" to")
	if role == "backup" {
		c.Flags().StringVar(&from, "from", "", "host of the backup to move, if the VM has two; without this flag the cluster chooses")
	}
	c.Flags().BoolVar(&dry, "dry-run", false, "move nothing; only show whether the move would interrupt the VM's protection")
	c.Flags().BoolVar(&leave, "no-wait", false, "return without waiting; tandem events NAME shows the result")
	return c
}

// moveCopy moves a copy of a VM, and returns the VM as it is then.
func moveCopy(ctx context.Context, stderr io.Writer, a *asks, vm string, q client.MoveRequest, leave bool) (client.VMInfo, error) {
	daemon := a.client()
	gaps, _ := daemon.MoveGaps(ctx, vm, q) // Move reports an error
	warnOfGaps(stderr, gaps)
	task := a.waiter(stderr)
	if err := task.run(ctx, leave, nil, func(ctx context.Context) error { return daemon.Move(ctx, vm, q) }); err != nil || leave {
		return client.VMInfo{}, err
	}
	return task.vm(ctx, vm)
}

// failoverTime is how long a new primary, and then a new backup, are waited for.
const failoverTime = 2 * time.Minute

func testFailover() *cobra.Command {
	var yes, leave bool
	c := asking("test-failover NAME", "Test a failover by killing a VM's primary, so that its backup takes over", 1, 1, "the name of a VM",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			if !yes {
				return usageError{errors.New("test-failover kills the primary's process as kill -9 does: add --yes to confirm")}
			}
			daemon := a.client()
			before, err := daemon.VM(ctx, list[0])
			if err != nil {
				return err
			}
			if err := daemon.Command(ctx, list[0], "test-failover"); err != nil || leave {
				return err
			}
			return awaitFailover(ctx, c.OutOrStdout(), a, daemon, before)
		})
	c.Flags().BoolVar(&yes, "yes", false, "confirm that the primary may be killed")
	c.Flags().BoolVar(&leave, "no-wait", false, "do not wait until the VM is protected again")
	return c
}

// awaitFailover waits until a VM is protected with another primary. A newer epoch alone proves nothing:
// the old primary may have claimed it before it was killed.
func awaitFailover(ctx context.Context, w io.Writer, a *asks, c *client.Client, before client.VMInfo) error {
	ctx, cancel := context.WithTimeout(ctx, failoverTime)
	defer cancel()
	began, v := time.Now(), before
	for {
		if now, err := c.VM(ctx, before.Name); err == nil {
			v = now
		}
		if v.Paired && v.Epoch > before.Epoch && !samePrimary(v, before) {
			return a.print(w, v, func(w io.Writer) {
				fmt.Fprintf(w, "again protected after\t%v\n", time.Since(began).Round(100*time.Millisecond))
				describeVM(w, v)
			})
		}
		if v.Off() {
			return fmt.Errorf("%s was powered off during the test: tandem events %[1]s shows why", v.Name)
		}
		if !async.Sleep(ctx, pollEvery) {
			return fmt.Errorf("%s is %s (%s) after %v, in epoch %d (%d before the test): tandem events %s shows why", v.Name, v.Status, v.Detail,
				time.Since(began).Round(time.Second), v.Epoch, before.Epoch, v.Name)
		}
	}
}

func samePrimary(a, b client.VMInfo) bool {
	return a.Primary != nil && b.Primary != nil && a.Primary.Node == b.Primary.Node && a.Primary.Address == b.Primary.Address
}

// consoleTime is how long the console of a VM that has lost its primary is asked for.
const consoleTime = time.Minute

func consoleCommand() *cobra.Command {
	c := asking("console NAME", "Connect to a VM's console; press Ctrl-A x to leave", 1, 1, "the name of a VM",
		func(ctx context.Context, _ *cobra.Command, a *asks, list []string) error {
			conn, err := a.client().Console(ctx, list[0], true)
			if err != nil {
				return err
			}
			woken := make(chan struct{}, 1)
			t, err := term.New(os.Stdin, os.Stdout, func() {
				select {
				case woken <- struct{}{}:
				default:
				}
			})
			if err != nil {
				conn.Close()
				return err
			}
			s := &session{vm: list[0], client: a.client(), term: t, woken: woken}
			return errors.Join(s.run(ctx, conn), t.Close())
		})
	c.Long = "Shows the VM's recent console output, follows new output, and sends what you type to the guest.\n" +
		"After a failover or live migration, the console reconnects to the new primary. Press Ctrl-A x to\n" +
		"leave, or Ctrl-A h for help."
	return c
}

// session is somebody at a console.
type session struct {
	vm     string
	client *client.Client
	term   *term.Terminal
	woken  <-chan struct{}
	offset uint64 // of what was printed here
}

// run serves connections, one after the other, until the user leaves.
func (s *session) run(ctx context.Context, conn net.Conn) error {
	for {
		if left := s.serve(ctx, conn); left {
			return nil
		}
		s.print([]byte("\r\n[the primary is gone; reconnecting to the VM]\r\n"))
		var err error
		if conn, err = s.again(ctx); conn == nil {
			return err
		}
	}
}

// serve passes both directions on until the connection ends, or the user leaves.
func (s *session) serve(ctx context.Context, conn net.Conn) (left bool) {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		buf := make([]byte, 4096)
		for {
			n, err := conn.Read(buf)
			s.print(buf[:n])
			if err != nil {
				return
			}
		}
	}()
	defer func() { conn.Close(); <-ended }()
	for {
		if b := s.term.Read(); len(b) > 0 {
			if _, err := conn.Write(b); err != nil {
				return false
			}
		}
		select {
		case <-s.woken:
		case <-ended:
			return false
		case <-s.term.Quit():
			return true
		case <-ctx.Done():
			return true
		}
	}
}

func (s *session) print(b []byte) {
	s.term.Write(s.offset, b)
	s.offset += uint64(len(b))
}

// again joins the console of the copy that is the VM now; without an error and a
// connection the user has left.
func (s *session) again(ctx context.Context) (net.Conn, error) {
	for end := time.Now().Add(consoleTime); ; {
		conn, err := s.client.Console(ctx, s.vm, false)
		if err == nil {
			return conn, nil
		}
		if time.Now().After(end) || client.Missing(err) {
			return nil, fmt.Errorf("the connection to the console of %s was lost: %w", s.vm, err)
		}
		select {
		case <-s.term.Quit():
			return nil, nil
		case <-ctx.Done():
			return nil, nil
		case <-time.After(pollEvery):
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"tandem/ft"
	"tandem/host/control"
	"tandem/host/process"
	"tandem/host/site"
	"tandem/image"
	"tandem/machine/event"
	"tandem/replica"
)

// replicaFlags describe one copy of a protected VM.
type replicaFlags struct {
	vm       vmFlags
	image    string
	seed     string
	diskSize string
	tls      string
	arbiter  string
	listen   string // own address
	dial     string // of the primary
	timeout  time.Duration
	maxLag   time.Duration
	diverged string
	rate     string // of clones
	console  string
	events   string
	control  string
	owner    string // token; made here if empty
	epoch    uint64 // that a primary claims; 0: the next one
	result   string
	force    bool
	resume   string // a snapshot
	errors   string // of disks
	keep     string // folder for snapshots
	disks    string // directory of replicated disks
	confine  confineFlag
}

func replicaCommand() *cobra.Command {
	c := &cobra.Command{
		Use:    "replica",
		Short:  "Run one copy of a protected VM",
		Hidden: true, // what tandem demo starts: one process for each copy
	}
	group(c)
	primary, f := replicaRole("primary", []string{"tls", "arbiter", "listen"}, runPrimary)
	primary.Flags().StringVar(&f.listen, "listen", "", "HOST:PORT on which this copy accepts a backup at any time")
	primary.Flags().BoolVar(&f.force, "force", false, "boot from replicated disks that are stale or belong to another VM; writes that only the newest disk has are lost")
	primary.Flags().StringVar(&f.resume, "resume", "", "resume this snapshot (DIRECTORY/NAME) instead of booting; the disks must have the same contents as in the snapshot")
	backup, f := replicaRole("backup", []string{"tls", "arbiter", "dial"}, runBackup)
	backup.Flags().StringVar(&f.dial, "dial", "", "HOST:PORT of the primary")
	backup.Flags().StringVar(&f.listen, "listen", "", "HOST:PORT on which this copy accepts a new backup after it has become the primary")
	c.AddCommand(primary, backup, ctlCommand())
	return c
}

func replicaRole(role string, needs []string, run func(context.Context, *replicaFlags) error) (*cobra.Command, *replicaFlags) {
	f := &replicaFlags{}
	c := &cobra.Command{
		Use: role, Short: "Run the " + role + " of a VM", Args: args(0, 0, "no arguments"),
		RunE: func(c *cobra.Command, _ []string) error {
			for _, name := range needs {
				if !c.Flags().Changed(name) {
					return usageError{fmt.Errorf("--%s is missing; see %s --help", name, c.CommandPath())}
				}
			}
			if err := errors.Join(f.tune(&replica.Config{}), f.confine.check()); err != nil {
				return err // before anything is opened
			}
			return f.end(run(c.Context(), f))
		},
	}
	fs := c.Flags()
	f.vm.add(fs)
	fs.Lookup("disk").Usage = "nbd://HOST:PORT/EXPORT on a tandem store, or nbds:// for TLS (with ',reads=backup' the backup reads the disk itself instead of the log); block:DEVICE, a shared block device with persistent reservations; or FILE,mode=replicated, a separate disk for each copy (with ',flush=both' a flush waits for both); may be repeated"
	fs.StringVar(&f.image, "image", "", "image to boot; give its disk with --disk")
	fs.StringVar(&f.seed, "seed", "", seedUsage)
	fs.StringVar(&f.diskSize, "disk-size", "", "size of the disk, for when the server cannot be asked for it")
	fs.StringVar(&f.tls, "tls", "", "directory with ca.pem, replica.pem and replica.key")
	fs.StringVar(&f.arbiter, "arbiter", "", "arbiter that prevents split brain: a directory on shared storage, or etcd:FILE with a file that tandem node maintains")
	fs.DurationVar(&f.timeout, "timeout", 300*time.Millisecond, "how long the other copy may be silent before it is considered failed")
	fs.DurationVar(&f.maxLag, "max-lag", defaultLag, maxLagUsage)
	fs.StringVar(&f.diverged, "on-divergence", "restart", "what to do if this copy has diverged from the log and the primary is lost: restart (boot the VM from its disk) or continue")
	fs.StringVar(&f.errors, "disk-error", "report", "what to do if a disk fails or is full: report (pass the error to the guest) or stop (pause the VM until 'ctl resume')")
	fs.StringVar(&f.rate, "clone-rate", "", "bandwidth limit for copying the VM to a new backup, in bytes per second or with K, M or G; default: no limit")
	fs.StringVar(&f.console, "console", "", "file to append the console output to")
	fs.StringVar(&f.events, "events", "", "file to append events to, one JSON object per line")
	fs.StringVar(&f.control, "control", "", "path of the control socket")
	fs.StringVar(&f.owner, "owner", "", "unique token, never used before, that identifies this process in its claims; default: a random token")
	fs.Uint64Var(&f.epoch, "epoch", 0, "epoch that a primary must claim, or else exit; default: whichever epoch is next")
	fs.StringVar(&f.keep, "snapshots", "", "directory for this VM's snapshots, which the backup takes if there is one; give it to both copies")
	fs.StringVar(&f.disks, "disk-dir", "", "directory of the disks that are given as replicated:ID, which tandem node keeps")
	f.confine.add(fs)
	fs.StringVar(&f.result, "result", "", "file in which this copy records how it ended")
	return c, f
}

// end writes how a copy ended, for a daemon that may not be its parent.
func (f *replicaFlags) end(err error) error {
	if f.result == "" {
		return err
	}
	r := control.Result{End: control.EndOff}
	var guest exitError
	switch {
	case err == nil:
	case errors.As(err, &guest):
		r.Why = "the guest left " + err.Error()
	case errors.Is(err, replica.ErrHalted):
		r = control.Result{End: control.EndHalted, Why: err.Error()}
	default:
		r = control.Result{End: control.EndFailed, Why: err.Error()}
	}
	return errors.Join(err, r.Save(f.result))
}

// --max-lag is an option of replicas and of VMs.
const (
	defaultLag  = 100 * time.Millisecond
	maxLagUsage = "how far the backup may fall behind, from 20ms to 5s; a larger value speeds up a busy VM, but a failover can take that long"
)

// tune takes what flags say about how the copy runs.
func (f *replicaFlags) tune(cfg *replica.Config) error {
	if err := replica.CheckLag(ft.Time(f.maxLag)); err != nil {
		return usageError{err}
	}
	switch f.diverged {
	case "restart":
		cfg.FT.OnDivergence = ft.RestartOnDivergence
	case "continue":
		cfg.FT.OnDivergence = ft.ContinueOnDivergence
	default:
		return usageError{fmt.Errorf("--on-divergence %s: choose restart or continue", f.diverged)}
	}
	switch f.errors {
	case "report", "stop":
		cfg.StopOnDiskError = f.errors == "stop"
	default:
		return usageError{fmt.Errorf("--disk-error %s: choose report or stop", f.errors)}
	}
	if f.rate != "" {
		n, err := sizeOf("clone-rate", f.rate)
		if err != nil {
			return err
		}
		cfg.CloneRate = int(min(n, 1<<40))
	}
	return nil
}

func runPrimary(ctx context.Context, f *replicaFlags) error {
	c, err := f.describe()
	if err != nil {
		return err
	}
	return exited(c.Primary(ctx, event.Epoch(f.epoch), f.force))
}

func runBackup(ctx context.Context, f *replicaFlags) error {
	c, err := f.describe()
	if err != nil {
		return err
	}
	return exited(c.Backup(ctx))
}

func exited(code int, err error) error {
	if err != nil {
		return err
	}
	return exitStatus(code)
}

// describe reads the files that the flags name.
func (f *replicaFlags) describe() (c process.Copy, err error) {
	e, err := f.vm.engine.open()
	if err != nil {
		return c, err
	}
	vm, err := f.build()
	if err == nil {
		err = vm.addSeed(f.seed)
	}
	if err != nil {
		return c, err
	}
	if vm.loader != nil {
		vm.loader.Keep, vm.loader.Disks = f.keep, site.DiskDir(f.disks)
	}
	c = process.Copy{VM: vm.described(), Engine: e.Engine, Replica: replica.DefaultConfig(), Arbiter: f.arbiter, TLS: f.tls, Owner: f.owner, Listen: f.listen, Dial: f.dial,
		Console: f.console, Events: f.events, Control: f.control, Result: f.result, Snapshots: f.keep, Disks: site.DiskDir(f.disks), Resume: f.resume, Confine: f.confine.enter, Log: diagnostics()}
	c.Replica.FT = c.Replica.FT.WithTimeout(ft.Time(f.timeout)).WithLag(ft.Time(f.maxLag))
	return c, f.tune(&c.Replica)
}

// build lays out the machine. The disk of an image is not used: a protected VM's
// is shared.
func (f *replicaFlags) build() (vm, error) {
	if f.diskSize != "" {
		n, err := sizeOf("disk-size", f.diskSize)
		if err != nil {
			return vm{}, err
		}
		f.vm.capacity = n
	}
	if f.image == "" {
		return f.vm.build(nil)
	}
	s, err := image.StoreOf(f.image)
	if err != nil {
		return vm{}, err
	}
	img, err := s.OpenBoot(f.image)
	if err != nil {
		return vm{}, err
	}
	img.Seed = ""
	return f.vm.build(img)
}

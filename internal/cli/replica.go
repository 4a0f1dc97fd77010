// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"
	"uuid"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"tandem/client"
	"tandem/internal/cli/assemble"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/core/checkpoint"
	"tandem/internal/core/ft"
	"tandem/internal/core/replica"
	"tandem/internal/host"
	"tandem/internal/host/confine"
	"tandem/internal/host/control"
	"tandem/internal/host/process"
	"tandem/internal/host/site"
	"tandem/internal/image"
	"tandem/internal/machine/event"
)

// replicaFlags describe one copy of a protected VM.
type replicaFlags struct {
	last event.Seq // with which the VM has ended

	vm         vmFlags
	specFile   string
	seed       string
	diskSize   string
	tls        string
	arbiter    string
	etcdKey    string
	listen     string // own address
	dial       string // of the primary
	console    string
	events     string
	control    string
	owner      string // token; made here if empty
	epoch      uint64 // that a primary claims; 0: the next one
	result     string
	force      bool
	skipEpochs bool
	additional bool
	keptMemory uint // a descriptor
	rehearse   bool
	follows    bool
	testFrames string // the name of this machine
	names      string // directory of the routed guests' names
	resume     string // a snapshot
	generation uuid.UUID
	keep       string // folder for snapshots
	disks      string // directory of replicated disks
	confine    confineFlag

	checkpoints bool // although the guest is emulated
	compare     time.Duration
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
	primary.Flags().TextVar(&f.generation, "generation-id", uuid.Nil(), "`UUID` that the guest gets as its VM generation ID; choose a new one whenever its disks have gone back")
	primary.Flags().Lookup("generation-id").DefValue = "" // which the help does not print
	primary.Flags().StringVar(&f.resume, "resume", "", "resume this snapshot (DIRECTORY/NAME) instead of booting; the disks must have the same contents as in the snapshot")
	backup, f := replicaRole("backup", []string{"tls", "arbiter", "dial"}, runBackup)
	backup.Flags().StringVar(&f.dial, "dial", "", "HOST:PORT of the primary")
	backup.Flags().StringVar(&f.listen, "listen", "", "HOST:PORT on which this copy accepts a new backup after it has become the primary")
	backup.Flags().BoolVar(&f.additional, "additional", false, "join beside the backups that the primary has, instead of waiting until it has none; needs --listen")
	backup.Flags().UintVar(&f.keptMemory, "kept-memory", 0, "file descriptor with the memory of an earlier copy, which tandem node has kept; only the pages that differ are sent")
	c.AddCommand(primary, backup, recorderCommand(), rewinderCommand(), tunnelCommand(), ctlCommand())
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
			if err := f.readSpec(c.Flags()); err != nil {
				return f.end(err)
			}
			if err := f.confine.check(); err != nil {
				return err // before anything is opened
			}
			return f.end(run(c.Context(), f))
		},
	}
	fs := c.Flags()
	f.vm.add(fs, vmspec.Replica)
	fs.Lookup("disk").Usage = "nbd://HOST:PORT/EXPORT on a tandem store, or nbds:// for TLS (with ',reads=backup' the backup reads the disk itself instead of the log); block:DEVICE, a shared block device with persistent reservations; or FILE,mode=replicated, a separate disk for each copy (outputs wait for both copies' flushes; with ',flush=wait' the guest does, and with ',flush=one' nothing); may be repeated"
	fs.StringVar(&f.specFile, "spec", "", "JSON file with all of the VM's settings, like the spec in the API, instead of flags such as --cpus")
	fs.StringVar(&f.seed, "seed", "", assemble.SeedUsage)
	fs.StringVar(&f.diskSize, "disk-size", "", "size of the disk, for when the server cannot be asked for it")
	fs.StringVar(&f.tls, "tls", "", "directory with ca.pem, replica.pem and replica.key")
	fs.StringVar(&f.arbiter, "arbiter", "", "arbiter that prevents split brain: a directory on shared storage, or etcd:FILE with a file that tandem node maintains")
	fs.StringVar(&f.etcdKey, "etcd-key", "", "path of this VM's own certificate and key for etcd, without .pem and .key; default: those that etcd:FILE names")
	fs.StringVar(&f.console, "console", "", "file to append the console output to; at 8 MiB its older half is dropped")
	fs.StringVar(&f.events, "events", "", "file to append events to, one JSON object per line")
	fs.StringVar(&f.control, "control", "", "path of the control socket")
	fs.StringVar(&f.owner, "owner", "", "unique token, never used before, that identifies this process in its claims; default: a random token")
	fs.BoolVar(&f.skipEpochs, "skip-epochs", false, "let a primary claim further epochs while a store, a device or a switch knows a later one; only if the copies that used those are off")
	fs.Uint64Var(&f.epoch, "epoch", 0, "epoch that a primary must claim, or else exit; default: whichever epoch is next")
	fs.StringVar(&f.keep, "snapshots", "", "directory for this VM's snapshots, which the backup takes if there is one; give it to both copies")
	fs.BoolVar(&f.follows, "follow-timeout", false, "as a backup, use the timeout of the primary instead of refusing one that differs")
	fs.BoolVar(&f.rehearse, "rehearse", false, "keep testing that this copy can write to etcd and beside its replicated disks; the status shows the outcome")
	fs.StringVar(&f.testFrames, "test-frames", "", "name of this machine, with which the taps keep sending test frames that the daemons of other machines answer")
	fs.StringVar(&f.names, "names", "", "directory in which tandem node keeps the names of the routed guests, and this host's DNS servers")
	fs.StringVar(&f.disks, "disk-dir", "", "directory of the disks that are given as replicated:ID, which tandem node keeps")
	fs.BoolVar(&f.checkpoints, "checkpoints", false, "protect an emulated guest by checkpoints, as on KVM; for tests and benchmarks, and for all copies alike")
	fs.DurationVar(&f.compare, "compare-memory", 0, "with checkpoints: pause the guest this often to hash all its memory, which the backups compare; for tests")
	f.confine.add(fs)
	fs.StringVar(&f.result, "result", "", "file in which this copy records how it ended")
	return c, f
}

// end writes how a copy ended, for a daemon that may not be its parent.
func (f *replicaFlags) end(err error) error {
	if f.result == "" {
		return err
	}
	r := control.Result{End: control.EndOff, LastEntry: uint64(f.last)}
	var guest exitError
	switch {
	case err == nil:
	case errors.As(err, &guest):
		r.Why = "the guest ended with " + err.Error()
	case errors.Is(err, replica.ErrHalted):
		halt, _ := errors.AsType[replica.HaltError](err)
		r = control.Result{End: control.EndHalted, Why: err.Error(), Cause: string(halt.Cause)}
	default:
		r = control.Result{End: control.EndFailed, Why: err.Error()}
	}
	return errors.Join(err, r.Save(f.result))
}

// maxSpecBytes limits the file of --spec.
const maxSpecBytes = 8 << 20

// readSpec takes the VM's settings from the file of --spec, if there is one.
func (f *replicaFlags) readSpec(flags *pflag.FlagSet) error {
	if f.specFile == "" { // The file may describe a VM that an earlier release has stored, without any limits.
		if err := vmspec.CheckSize(f.vm.given, client.Spec{}); err != nil {
			return usageError{err}
		}
		return nil
	}
	if len(vmspec.Given(flags, &f.vm.given)) > 0 {
		return usageError{errors.New("--spec replaces the flags for a VM's settings, such as --cpus: give either the file or the flags")}
	}
	var s client.Spec
	file, err := os.Open(f.specFile)
	if err == nil {
		defer file.Close()
		d := json.NewDecoder(io.LimitReader(file, maxSpecBytes))
		d.DisallowUnknownFields()
		err = d.Decode(&s)
	}
	if err != nil {
		return fmt.Errorf("--spec %s: %w; give a JSON file with a VM's spec, as in tandem info --format json", f.specFile, host.Why(err))
	}
	f.vm.given = vmspec.WithDefaults(s)
	return nil
}

// replicaConfig turns checked settings into the configuration of a replica.
func replicaConfig(s vmspec.Spec) replica.Config {
	cfg := replica.DefaultConfig()
	timers := s.Timers()
	cfg.FT = cfg.FT.WithTimeout(ft.Time(timers.Timeout)).WithLag(ft.Time(timers.MaxLag))
	cfg.FT.OnDivergence = ft.RestartOnDivergence
	if s.OnDivergence == "continue" {
		cfg.FT.OnDivergence = ft.ContinueOnDivergence
	}
	cfg.HangTimeout = ft.Time(timers.Hang)
	cfg.StopOnDiskError = s.DiskError == "stop"
	cfg.ResetOnCrash = s.OnCrash == vmspec.OnCrashReset
	cfg.Allow = s.Rules()
	if s.CloneRate > 0 {
		cfg.CloneRate = int(min(s.CloneRate, 1<<40))
	}
	return cfg
}

func runPrimary(ctx context.Context, f *replicaFlags) error {
	c, err := f.describe()
	if err != nil {
		return err
	}
	c.SkipEpochs = f.skipEpochs
	return exited(c.Primary(ctx, event.Epoch(f.epoch), f.force))
}

func runBackup(ctx context.Context, f *replicaFlags) error {
	if f.additional && f.listen == "" {
		return usageError{errors.New("--additional needs --listen: the other backups connect to that address if this one takes over")}
	}
	c, err := f.describe()
	if err != nil {
		return err
	}
	if f.keptMemory != 0 {
		c.KeptMemory = os.NewFile(uintptr(f.keptMemory), "kept memory")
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
	e, err := f.vm.open()
	if err != nil {
		return c, err
	}
	vm, err := f.build()
	if err == nil {
		err = vm.AddSeed(f.seed)
	}
	if err != nil {
		return c, err
	}
	if vm.Loader != nil {
		vm.Loader.Keep, vm.Loader.Disks = f.keep, site.DiskDir(f.disks)
	}
	c = process.Copy{VM: vm.Described(), Engine: e.Engine, Replica: replicaConfig(f.vm.Spec), Arbiter: f.arbiter, OpenEtcd: f.openEtcd, TLS: f.tls, Owner: f.owner, Listen: f.listen, Dial: f.dial, Additional: f.additional,
		Rehearse: f.rehearse, TestFrames: f.testFrames, Names: f.names, Ended: func(last event.Seq) { f.last = last },
		Console: f.console, Events: f.events, Control: f.control, Result: f.result, Snapshots: f.keep, Disks: site.DiskDir(f.disks), Resume: f.resume, Generation: f.generation, Confine: f.enterSandbox, Log: diagnostics()}
	c.Urgent, c.Replica.FollowsTimeout = f.vm.Spec.Timers().Urgent, f.follows
	c.HostCPUs = f.vm.Spec.HostCPUs()
	if c.Machine.Checkpoints = c.Machine.Checkpoints || f.checkpoints; c.Machine.Checkpoints {
		c.Replica = c.Replica.WithCheckpoints(checkpoint.Config{MaxDelay: ft.Time(f.vm.Spec.Timers().MaxDelay), CompareEvery: ft.Time(f.compare)})
	}
	return c, nil
}

// build lays out the machine. The disk of an image is not used: a protected VM's
// is shared.
func (f *replicaFlags) build() (assemble.VM, error) {
	if f.diskSize != "" {
		n, err := sizeOf("disk-size", f.diskSize)
		if err != nil {
			return assemble.VM{}, err
		}
		f.vm.Capacity = n
	}
	if f.vm.Spec.Image == "" {
		return f.vm.Build(nil)
	}
	s, err := image.StoreOf(f.vm.Spec.Image)
	if err != nil {
		return assemble.VM{}, err
	}
	img, err := s.OpenBoot(f.vm.Spec.Image)
	if err != nil {
		return assemble.VM{}, err
	}
	img.Seed = ""
	return f.vm.Build(img)
}

func (f *replicaFlags) openEtcd(path, vm string) (process.Arbiter, error) {
	a, err := etcd.OpenArbiter(path, vm)
	if err == nil && f.etcdKey != "" {
		a.Via = etcd.As{Pair: etcd.KeyPair(f.etcdKey)}
	}
	return a, err
}

func (f *replicaFlags) enterSandbox(n confine.Needs) error {
	if f.etcdKey != "" { // the daemon replaces the files
		n.Read = append(n.Read, filepath.Dir(f.etcdKey))
	}
	return f.confine.enter(n)
}

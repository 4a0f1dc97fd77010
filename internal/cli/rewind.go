// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/core/replay"
	"tandem/internal/host"
	"tandem/internal/host/isolated"
	"tandem/internal/host/process"
	"tandem/internal/host/ram"
	"tandem/internal/host/rewind"
	"tandem/internal/machine"
)

// rewindFlags are what tandem rewind and tandem archive restore have in common.
type rewindFlags struct {
	client.RewindRequest
	to    momentFlags
	disks []string
	ft    bool
	leave bool
	dry   bool
}

func (r *rewindFlags) add(c *cobra.Command) {
	f := c.Flags()
	f.BoolVar(&r.leave, "no-wait", false, "return without waiting; tandem task list shows the progress")
	f.BoolVar(&r.dry, "dry-run", false, "only show the plan")
	f.BoolVar(&r.DiscardPresent, "discard-present", false, "overwrite a VM even if its archive lacks its present state, which is then lost")
	f.BoolVar(&r.Boot, "boot", false, "boot from the disks, as after a power cut, instead of continuing with the memory")
	f.StringArrayVar(&r.disks, "disk", nil, "for a new VM: 'replicated' (the default) or the nbd:// address of a disk to create, for each disk in order; may be repeated")
	f.StringArrayVar(&r.Networks, "network", nil, "for a new VM: its network, as for tandem create, or VM=NETWORK with several VMs; may be repeated; default: none under another name, else those it had")
	f.BoolVar(&r.ft, "ft", false, "for a new VM: protect it with a backup; default: no under another name, else the setting it had")
}

// run asks for the rewind, and waits for it.
func (r *rewindFlags) run(ctx context.Context, c *cobra.Command, a *asks, vm string) error {
	if r.Disks = diskTexts(r.disks); c.Flags().Changed("ft") {
		r.FT = &r.ft
	}
	job, err := runArchiveJob(ctx, c, a, vm, r.leave, func(ctx context.Context) (client.ArchiveJob, error) {
		return a.client().Rewind(ctx, vm, r.RewindRequest)
	})
	if err != nil || r.leave {
		return err
	}
	if job.Started {
		if err := awaitRunning(ctx, c.ErrOrStderr(), a.client(), job.VM, 0); err != nil {
			return err
		}
	}
	return a.print(c.OutOrStdout(), job, func(w io.Writer) {
		how := map[bool]string{true: "with its memory", false: "with its disks only"}[job.Resumes]
		fmt.Fprintf(w, "%s is as %s was at %s, %s (hashes compared: %d)\n", job.VM, vm, exactTime(job.Time), how, job.Checks)
		if job.Unread {
			fmt.Fprintln(w, "only the blocks that the guest had changed were written: if a drive may have damaged others, run tandem disk verify", job.VM)
		}
		switch {
		case !job.Started:
			fmt.Fprintf(w, "to start it: tandem start %s\n", job.VM)
		case job.VM != vm && len(r.Networks) == 0:
			fmt.Fprintf(w, "it is a trial, without a network and without checks: tandem console %s\n", job.VM)
		}
	})
}

// runArchiveJob begins a task for the history of a VM, waits for it, and returns it as the routes of archives do.
func runArchiveJob(ctx context.Context, c *cobra.Command, a *asks, vm string, leave bool, begin func(context.Context) (client.ArchiveJob, error)) (job client.ArchiveJob, err error) {
	task := a.waiter(c.ErrOrStderr())
	if err := task.run(ctx, leave, nil, func(ctx context.Context) (err error) { job, err = begin(ctx); return err }); err != nil {
		return job, err
	}
	return a.client().ArchiveJob(ctx, vm, cmp.Or(job.ID, task.id))
}

func rewindCommand() *cobra.Command {
	var r rewindFlags
	c := asking("rewind NAME... --to TIME", "Make one VM or several as they were at any second, from their archive", 1, maxNamed, "the names of VMs",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) (err error) {
			if r.Moment, err = r.to.required(); err != nil {
				return err
			}
			if c.Flags().Changed("as") && r.As == "" {
				return usageError{errors.New("--as is empty: give the name of the new VM")}
			}
			if len(list) > 1 || r.dry {
				return r.runGroup(ctx, c, a, client.GroupRequest{}, list)
			}
			return r.run(ctx, c, a, list[0])
		})
	c.Long = "With --as, a second VM continues from that moment, with its memory and without a network, and the first is not touched.\n" +
		"Without it, the VM itself is stopped and continues from that moment. Its archive keeps the history that it leaves behind,\nso a rewind can be taken back by another.\n\n" +
		"Several VMs go back to one moment, at which none has received a packet that another has not yet sent, so their connections\nstay open. Either all are rewound, or none.\n\n" +
		"TIME is in this host's zone unless it names one: 14:02:07, 'yesterday 23:10', '2026-12-17 14:02:07 UTC', '10m ago' or\nlatest. 'tandem archive history' shows what the archive has."
	c.Example = "  tandem rewind db --to 14:02:07 --as db-before\n  tandem rewind db --to '10m ago' --boot --yes\n  tandem rewind web db --to 14:02:07"
	r.to.add(c, "to", "moment to go back to")
	r.add(c)
	f := c.Flags()
	f.StringVar(&r.As, "as", "", "name of a second VM to create; default: rewind the VM itself")
	f.BoolVar(&r.Yes, "yes", false, "confirm that the VMs themselves are to be rewound, also if they then disagree with others, or that a second VM may reach real services")
	f.BoolVar(&r.RewriteDisks, "rewrite-disks", false, "trust nothing on the VM's disks, and write every block; for a drive that may have damaged them")
	f.BoolVar(&r.Start, "start", true, "start a new VM")
	f.StringVar((*string)(&r.OtherDisks), "other-disks", "", "keep or overwrite, if a drive no longer holds the disk that it had then; as for tandem snapshot restore")
	return c
}

// rewinderCommand is the process that a daemon starts to replay the log of an archive: see package rewind.
func rewinderCommand() *cobra.Command {
	var text string
	var flags engineFlags
	var sandbox confineFlag
	c := &cobra.Command{Use: "rewinder", Short: "Replay the log of an archive for tandem rewind", Args: args(0, 0, "no arguments"), Hidden: true,
		RunE: func(c *cobra.Command, _ []string) error {
			var task rewind.Task
			if err := json.Unmarshal([]byte(text), &task); err != nil {
				return usageError{errors.New("--task is not valid: tandem node starts this command; use tandem rewind")}
			}
			if err := sandbox.check(); err != nil {
				return err
			}
			e, err := flags.openForReplay(task)
			waker, second := host.NewWaker()
			if err = cmp.Or(err, second); err != nil {
				return json.NewEncoder(c.OutOrStdout()).Encode(rewind.Result{Error: err.Error()})
			}
			needs := e.Needs()
			needs.Also(waker.Needs())
			needs.Isolated = true
			if err := sandbox.enter(needs); err != nil {
				return err
			}
			return json.NewEncoder(c.OutOrStdout()).Encode(rewind.Replay(task, &isolated.Guest{Waker: waker, Engine: e.Engine},
				func(s *replay.Snapshot) (*machine.Machine, error) { return e.archived(s, task.Goal) }))
		}}
	c.Flags().StringVar(&text, "task", "", "what to do, in JSON")
	flags.add(c.Flags())
	sandbox.add(c.Flags())
	return c
}

func (v *engineFlags) openForReplay(t rewind.Task) (*engine, error) {
	if !t.KVM {
		return v.open()
	}
	e, err := process.NewEngine(process.EngineConfig{KVM: true, Shelf: v.shelf()})
	if err != nil {
		return nil, fmt.Errorf("the VM ran on KVM, so its copies need that too: %w", errors.Unwrap(err))
	}
	return &engine{e}, nil
}

// archived makes the machine of a base, for the life of the process. One with checkpoints executes only as a copy.
func (e *engine) archived(s *replay.Snapshot, goal rewind.Goal) (*machine.Machine, error) {
	var memory *ram.RAM
	m, err := process.RestoreRecorded(s, func(size uint64) (b []byte, err error) {
		if memory, err = ram.New(size); err != nil {
			return nil, err
		}
		return memory.Bytes(), nil
	})
	if err != nil || m.Config().Checkpoints && goal != rewind.ForCopy {
		return m, err
	}
	return m, e.use(m, memory)
}

// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/nic"
	"tandem/internal/services/archive"
)

// Several VMs go back as one task, of which the rewind of each is a part. The parts run where the VMs are, and wait for it twice:
//
//	group     prepare ───────────► write (commits) ──► secrets ──► start ──► finish
//	                            ▲      │             ▲               │
//	each VM   read ──► copy ──► agree  └► stop ──► write ──► start   └► waits until it runs
//
// The rule: no VM is stopped before all are ready, and none is started before its partners have their disks. The group's own commit is
// the one decision, so a cancellation or a failure before it leaves every VM as it was. A VM that is created has nothing to lose, so
// its failure holds back only its partners.

// The phases at which the parts of a group and the group wait for each other.
const (
	phaseAgree  = "agree"
	phaseStart  = "start"
	phaseFinish = "finish"
)

// grouping is the work of the task of a group.
type grouping struct {
	rw *Rewinder

	Request  client.GroupRequest `json:"request"`
	Plan     client.GroupPlan    `json:"plan"`
	Archive  string              `json:"archive,omitempty"`
	Clusters []string            `json:"clusters,omitempty"` // whose backups in that archive have the secrets
	Started  []string            `json:"started,omitempty"`  // the VMs that it has switched on

	incomplete []string // the warnings of missingSecrets
}

// RewindGroup begins to make several VMs as they were at one moment.
func (rw *Rewinder) RewindGroup(ctx context.Context, q client.GroupRequest) (client.GroupPlan, error) {
	p, err := rw.planGroup(ctx, q)
	if err != nil || p.plan.Task != "" || len(p.taken()) == 0 {
		api.NameTask(ctx, p.plan.Task)
		return p.plan, err
	}
	w, names := p.grouping(), []string{}
	for _, c := range p.taken() {
		names = append(names, c.Name)
	}
	what, lost := "restore "+listOf(names)+" from "+w.Archive, p.plan.Conflicts
	if !p.Restore {
		what, lost = "rewind "+listOf(names), append([]string{"this would stop " + listOf(names) + ", and take back everything that they have done since then"}, lost...)
	}
	if len(lost) > 0 && !q.Yes {
		return client.GroupPlan{}, api.Failf(http.StatusConflict, "%s: add --yes to accept that", strings.Join(lost, "; "))
	}
	w.Plan = p.plan
	_, err = rw.Tasks.Begin(ctx, tasks.Request{Kind: client.TaskGroupRewind, Text: what, Work: w, Accept: func(ctx context.Context, r *tasks.Run) error {
		w.Plan.Task = r.ID
		for i, c := range p.vms {
			if c.work == nil {
				continue
			}
			part, err := c.work.begin(api.WithoutTask(ctx), p.s, r.ID) // after an error, the others end with this task's record
			if w.Plan.VMs[i].Task = part.ID; err != nil {
				return fmt.Errorf("%s: %w", c.Name, err)
			}
		}
		p.plan = w.Plan
		p.plan.VMs = slices.Clone(p.plan.VMs)
		r.SetResult(p.plan)
		return nil
	}})
	return p.plan, err
}

// inPlace reports whether a VM that exists is overwritten.
func (w *grouping) inPlace() bool {
	return slices.ContainsFunc(w.Plan.VMs, func(v client.PlannedVM) bool { return v.Action == client.PlanRewind || v.Action == client.PlanTakeBack })
}

func (w *grouping) Phases() (list []tasks.Phase) {
	if w.inPlace() {
		list = append(list, tasks.Phase{Name: "prepare", Doing: "preparing the moment, while the VMs run on", Do: w.prepare})
	}
	list = append(list, tasks.Phase{Name: "write", Doing: "bringing back the memory and the disks", Do: w.write, Commits: w.inPlace()})
	if len(w.Clusters) > 0 {
		list = append(list, tasks.Phase{Name: "secrets", Doing: "adding notification targets, secrets and address agents", Do: w.addSecrets})
	}
	return append(list, tasks.Phase{Name: phaseStart, Doing: "starting the VMs in their order", Do: w.start, Commits: true},
		tasks.Phase{Name: phaseFinish, Doing: "waiting until the VMs run", Do: w.finish})
}

// await waits until each part has ended or is at one of some phases, and returns the parts by their VMs. With strict, it fails as soon as one has.
func (w *grouping) await(ctx context.Context, r *tasks.Run, strict bool, phases ...string) (parts map[string]client.Task, _ error) {
	parts = map[string]client.Task{}
	return parts, r.Follow(ctx, func(s *registry.Snapshot) (bool, error) {
		var sum client.Progress
		done := true
		for _, v := range w.Plan.VMs {
			t, runs := s.Task(v.Task)
			if v.Task == "" || parts[v.Name].Over() {
				continue
			}
			if !runs {
				var err error
				if t.Task, err = w.rw.Tasks.Get(ctx, v.Task); err != nil {
					return false, err
				}
			}
			if parts[v.Name] = t.Task; strict && t.Error != "" {
				return false, api.Refuse("no VM was changed, because of %s: %s", v.Name, t.Error)
			}
			waits := t.State == client.TaskRunning && slices.Contains(phases, t.Step) && s.IsAlive(t.Host)
			done, sum = done && (waits || t.Over()), client.Progress{Done: sum.Done + t.Done, Total: sum.Total + t.Total}
		}
		r.Progress(sum)
		return done, nil
	})
}

func (w *grouping) prepare(ctx context.Context, r *tasks.Run) error {
	_, err := w.await(ctx, r, true, phaseAgree, phaseStart)
	return err
}

// awaitCommit is the phase in which a part waits until its group has decided to go on.
func awaitCommit(ctx context.Context, r *tasks.Run) error {
	return r.Follow(ctx, func(s *registry.Snapshot) (bool, error) {
		group, _ := s.Task(r.Task().Parent)
		return group.Committed, tasks.Abandonment(s, r.Task())
	})
}

func (w *grouping) write(ctx context.Context, r *tasks.Run) error {
	_, err := w.await(ctx, r, false, phaseStart)
	return err
}

// missingSecrets returns what adds each secret of the plan's VMs that the cluster lacks, and the targets if it is for all VMs.
func (w *grouping) missingSecrets(ctx context.Context) (map[client.SecretItem]func(context.Context) (struct{}, error), error) {
	c, s, err := w.rw.Records.Load(ctx)
	if err != nil || len(w.Clusters) == 0 {
		return nil, err
	}
	a, err := open(unsealed(w.rw.Records, s).Archives[w.Archive], w.Request.AsOf)
	ledger, other := c.Ledger(ctx)
	if err = cmp.Or(err, other); err != nil {
		return nil, err
	}
	wanted := client.BackupSecrets{AddressAgents: map[string][]client.AddressAgent{}}
	for _, id := range w.Clusters {
		b, err := readSite(archive.RetryFor(ctx, answerTime), a, id, w.Request.Time)
		if err != nil {
			return nil, explain(err)
		}
		if w.Request.All {
			wanted.Targets = append(wanted.Targets, b.Secrets.Targets...)
		}
		for _, v := range w.Plan.VMs {
			if v.Action == client.PlanRestore || v.Action == client.PlanContinue {
				wanted.Checks = append(wanted.Checks, slices.DeleteFunc(slices.Clone(b.Secrets.Checks), func(c client.VMSecret) bool { return c.VM != v.Name })...)
				wanted.AddressAgents[v.Name] = append(wanted.AddressAgents[v.Name], agentsFor(v, b.Secrets.AddressAgents[v.Name])...)
			}
		}
	}
	adders := w.rw.Secrets.missingSecrets(s, ledger.AllTargets(), wanted)
	for _, v := range w.Plan.VMs {
		for _, a := range wanted.AddressAgents[v.Name] {
			if len(a.ServerParameters) > 0 && adders[client.AgentItem(v.Name, a)] != nil {
				w.incomplete = append(w.incomplete, fmt.Sprintf("the agent of %v had parameters for each old server, so it moves nothing until you give it new ones: "+
					"run tandem address set %s %s with all its parameters; its secrets stay", a.Address, v.Name, a.Agent))
			}
		}
	}
	return adders, nil
}

// agentsFor leaves out the agents of addresses that a VM no longer has. A new address is probably at another provider.
func agentsFor(v client.PlannedVM, agents []client.AddressAgent) []client.AddressAgent {
	card, _ := vmspec.Spec{Cards: nic.Cards(v.Networks)}.Route()
	return slices.DeleteFunc(slices.Clone(agents), func(a client.AddressAgent) bool { return !slices.Contains(card.Addresses, a.Address) })
}

// addSecrets never fails for a secret, because the VMs matter more.
func (w *grouping) addSecrets(ctx context.Context, r *tasks.Run) error {
	adders, err := w.missingSecrets(ctx)
	if records.Silent(err) {
		return err
	} else if err != nil {
		r.Warn("notification targets, secrets and address agents did not come back: %v; add them by hand", err)
	}
	for item, add := range adders {
		end := time.Now().Add(answerTime)
		again := func(err error) bool {
			return errors.Is(err, etcd.ErrChanged) && time.Now().Before(end) || records.Silent(err)
		}
		if err := local.RetryWhile(ctx, again, func() error { _, err := add(ctx); return err }); err != nil {
			r.Warn("the %s %s did not come back: %v; add it by hand", item.Kind, item.Name, err)
		}
	}
	return ctx.Err()
}

// start switches on the VMs whose partners are all there. The planner then keeps their order.
func (w *grouping) start(ctx context.Context, r *tasks.Run) error {
	parts, err := w.await(ctx, r, false, phaseStart)
	if err != nil {
		return err
	}
	heldBy := w.heldBy(parts)
	for i, v := range w.Plan.VMs {
		switch cause := heldBy[v.Name]; {
		case !v.Start || slices.Contains(w.Started, v.Name):
		case cause != "":
			if w.Plan.VMs[i].Start = false; cause != v.Name {
				r.Warn("%s stays off, because it would disagree with %s", v.Name, cause)
			}
		default:
			if err := w.switchOn(ctx, v.Name); err != nil {
				return err
			}
			w.Started = append(w.Started, v.Name)
			if err := r.Save(ctx); err != nil {
				return err
			}
		}
	}
	r.SetResult(w.Plan)
	return nil
}

// heldBy returns, for each VM that must stay off, the VM that is the cause: one whose part has failed, or whose original still runs.
func (w *grouping) heldBy(parts map[string]client.Task) map[string]string {
	held, partners := map[string]string{}, map[string][]string{}
	for _, v := range w.Plan.VMs {
		partners[v.Name] = v.Partners
	}
	var hold func(vm, cause string)
	hold = func(vm, cause string) {
		if held[vm] != "" {
			return
		}
		held[vm] = cause
		for other := range partners {
			if w.inPlace() || slices.Contains(partners[vm], other) {
				hold(other, cause)
			}
		}
	}
	for _, v := range w.Plan.VMs {
		if t := parts[v.Name]; t.Error != "" || v.Task != "" && v.Start && !jobOf(t).Started {
			hold(v.Name, v.Name)
			held[v.Name] = v.Name
		}
	}
	return held
}

func (w *grouping) switchOn(ctx context.Context, vm string) error {
	return w.rw.Records.Retry(ctx, func(c *etcd.Client, s *registry.Snapshot) error {
		v, exists := s.VM(vm)
		if !exists || v.Deleted || v.Power {
			return nil
		}
		v.Revision++
		v.Power, v.Asked, v.AskedByCluster, v.Told = true, v.Revision, v.Revision, time.Now().Unix()
		return c.SaveVM(ctx, s, v)
	})
}

// finish waits for the end of the parts, and reports what they have.
func (w *grouping) finish(ctx context.Context, r *tasks.Run) error {
	parts, err := w.await(ctx, r, false)
	if err != nil {
		return err
	}
	var failed []string
	for _, v := range w.Plan.VMs {
		if r.Warnings(parts[v.Name].Warnings); parts[v.Name].Error != "" {
			failed = append(failed, v.Name+": "+parts[v.Name].Error)
		}
	}
	if len(failed) > 0 {
		return api.Refuse("%.800s; remove the cause, and repeat the command", strings.Join(failed, "; "))
	}
	return nil
}

// Undo waits for the parts, which undo themselves when they see that the group was given up.
func (w *grouping) Undo(ctx context.Context, r *tasks.Run) error {
	return r.Follow(ctx, func(s *registry.Snapshot) (bool, error) {
		_, runs := s.FindTask(func(t registry.Task) bool { return t.Parent == r.ID && s.IsAlive(t.Host) })
		return !runs, nil
	})
}

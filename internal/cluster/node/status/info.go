// SPDX-License-Identifier: Apache-2.0

// Package status describes the VMs and the hosts for people.
package status

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/cpushare"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/judge"
	"tandem/internal/cluster/node/health"
	"tandem/internal/cluster/node/observe"
	"tandem/internal/cluster/node/planner"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/specs"
	"tandem/internal/cluster/registry"
)

// Reporter describes the VMs and the hosts, and publishes their changes to the event stream.
type Reporter struct {
	records *records.Records
	planner *planner.Planner
	table   *processes.Table
	health  *health.Monitor
	Hub     *api.Hub
	members func() []etcd.Member

	told map[string]string // last told on the stream, by what it is of
}

// NewReporter connects a Reporter to the parts that it uses.
func NewReporter(rc *records.Records, pl *planner.Planner, table *processes.Table, hm *health.Monitor, hub *api.Hub, members func() []etcd.Member) *Reporter {
	return &Reporter{records: rc, planner: pl, table: table, health: hm, Hub: hub, members: members, told: map[string]string{}}
}

func addBackup(i *client.VMInfo, c *client.CopyInfo) {
	if i.Backup == nil {
		i.Backup = c
	} else {
		i.MoreBackups = append(i.MoreBackups, c)
	}
}

// Info describes this daemon and the health of the cluster.
func (rp *Reporter) Info(context.Context) (client.Info, error) { return rp.DaemonInfo(), nil }

func (rp *Reporter) DaemonInfo() client.Info {
	var i client.Info
	if rp.records.Settings() != nil {
		i.Name, i.Cluster = rp.records.Self(), rp.records.Settings().Cluster
		i.Voters, i.Heard = rp.records.Votes().Count()
		i.Health = rp.health.Components()
		i.Tasks = rp.records.Newest().RunningTasks()
		_, outside := rp.records.Connected()
		if err := cmp.Or(rp.records.Trouble(), outside, rp.records.Votes().Trouble()); err != nil {
			i.Trouble = err.Error()
		}
	}
	return i
}

// Nodes describes the hosts and the witnesses.
func (rp *Reporter) Nodes(ctx context.Context) ([]client.NodeInfo, error) {
	_, s, err := rp.records.Load(ctx)
	if err != nil {
		return nil, err
	}
	d, _, err := rp.planner.Plan(s, time.Now(), nil)
	if err != nil {
		return nil, err
	}
	return rp.nodeInfos(s, d), nil
}

// nodeInfos describes the nodes in the records.
func (rp *Reporter) nodeInfos(s *registry.Snapshot, d cluster.Decision) []client.NodeInfo {
	list := []client.NodeInfo{}
	y := judge.SurveyOf(s, time.Now())
	for _, h := range s.Nodes {
		a, up := s.Alive[h.Name]
		i := client.NodeInfo{Node: h, State: "down", CPUs: a.CPUs, Memory: a.Memory, Versions: a.Versions, Self: h.Name == rp.records.Self()}
		switch {
		case h.Witness:
			i.State = "witness"
		case up:
			i.State = "up"
		case h.Dead != "":
			i.State = "dead"
		}
		for _, st := range d.Hosts {
			if st.Host == h.Name {
				i.Left, i.Primaries, i.Backups = st.Memory, st.Primaries, st.Backups
			}
		}
		i.Etcd, i.Health = rp.records.EtcdRoleOf(h.Name), y.Node(h).State
		i.DiskSize, i.DiskFree = s.Storage[h.Name].Size, s.Storage[h.Name].Free
		list = append(list, i)
	}
	return list
}

// info describes a VM. The plan must be made from the same records, or it could call a pair protected that no longer exists.
func (rp *Reporter) info(s *registry.Snapshot, y judge.Survey, v client.VM, d cluster.Decision, o cluster.Observed) client.VMInfo {
	i := client.VMInfo{VM: v, Status: cluster.NotRunning.String(), Epoch: s.Claims[v.Name].Epoch}
	for _, st := range d.VMs {
		if st.VM == v.Name {
			i.Protected, i.Status = st.Word == cluster.IsProtected, st.Word.String()
			i.BackupsReady, i.BackupsWanted = st.Backups, st.Wanted
			i.Detail = strings.TrimPrefix(strings.TrimPrefix(st.String(), i.Status), "; ")
			if st.Word == cluster.NoArbiter {
				i.Detail = rp.records.ArbiterProblem()
			}
			if st.Until != 0 {
				i.Detail += " at " + observe.TimeOf(st.Until).Format(time.TimeOnly)
			}
			if st.Hold == cluster.BackingOff {
				i.Detail += "; tandem events " + v.Name + " shows why"
			}
			if st.Word == cluster.IsProtected && st.Backups > 1 && st.Wanted > 1 {
				i.Detail = client.Joined(i.Detail, rp.records.TooFewVoters())
			}
			if st.Fit[cluster.NoLabel] > 0 {
				i.Detail = client.Joined(i.Detail, observe.WhyNoKVM(s, v))
			}
			if v.Spec.AVX512 && st.Fit[cluster.NoLabel] > 0 {
				i.Detail = client.Joined(i.Detail, "the VM has AVX-512, so its hosts need it too: tandem doctor shows whether a host has it")
			}
		}
	}
	i.Detail = client.Joined(i.Detail, lackingHosts(s, v.Name))
	if v.Power && v.FT && !i.Protected {
		i.Detail = client.Joined(laggardDetail(s.States[v.Name]), i.Detail)
	}
	i.Template = s.Template(v)
	if f := cmp.Or(s.Filling(v), s.FailedRestore(v)); f != nil {
		i.Filling = &client.Filling{From: f.From, Node: f.Node, Size: f.Size, Done: f.Done, Over: f.Over, Intact: f.Intact}
		i.Detail = client.Joined(i.Detail, observe.FillingState(f))
	}
	if r := s.Schedule(v); r != nil {
		told := observe.ScheduleOf(*r)
		i.Schedule = &told
	}
	copies := s.Copies[v.Name]
	if c := copies[s.Claims[v.Name].Node]; c.Alive {
		i.Detail, i.Agent = client.Joined(i.Detail, c.Trouble), c.Agent
		if cpushare.Supply(c.CPU) == cpushare.Starved {
			i.Detail = client.Joined(i.Detail, "the primary on "+s.Claims[v.Name].Node+" "+judge.StarvedText)
		}
		if c.LinkLimits {
			i.Detail = client.Joined(i.Detail, "the guest is slowed down, because it writes faster than the link to its backup carries: use a faster link")
		}
	}
	show := func(c cluster.Copy) *client.CopyInfo {
		if c.State == cluster.NoCopy {
			return nil
		}
		i.Address = cmp.Or(i.Address, copies[c.Host].Guest) // a new copy may not have seen it yet
		return &client.CopyInfo{Node: c.Host, State: c.State.String(), Address: copies[c.Host].Address, Program: copies[c.Host].Program, Machine: copies[c.Host].Machine}
	}
	for _, in := range o.VMs {
		if in.VM == v.Name {
			i.Primary = show(in.Primary)
			for _, c := range in.Backups() {
				addBackup(&i, show(c))
			}
			i.Next, i.Failures = show(in.Next), in.Failures
			if size := (client.Size{CPUs: in.Size.CPUs, Memory: in.Size.Memory}); in.Primary.State == cluster.Running && size != (client.Size{CPUs: v.Spec.CPUs, Memory: v.Spec.Memory}) {
				i.Running = &size
			}
		}
	}
	addDiskCopies(&i, s)
	i.Verification = observe.VerificationOf(s, v)
	i.Detail = client.Joined(i.Detail, verificationDamage(i.Verification, v.Name))
	i.Archive = observe.ArchiveOf(s, v, time.Now())
	facts := judge.FactsOf(s, v, rp.health.Voters())
	if at := slices.IndexFunc(d.Actions, func(a cluster.Action) bool { return a.VM == v.Name }); at >= 0 {
		facts.StartsOn = d.Actions[at].To
	}
	y.AddHealth(&i, facts)
	if c := copies[s.Claims[v.Name].Node]; c.Alive {
		addFrozen(&i, c.GuestFrozen)
	}
	return i
}

// VMs describes all VMs.
func (rp *Reporter) VMs(ctx context.Context) ([]client.VMInfo, error) {
	_, s, err := rp.records.Load(ctx)
	if err != nil {
		return nil, err
	}
	d, o, err := rp.planner.Plan(s, time.Now(), nil)
	if err != nil {
		return nil, err
	}
	return rp.vmInfos(s, d, o), nil
}

// vmInfos describes the VMs in the records.
func (rp *Reporter) vmInfos(s *registry.Snapshot, d cluster.Decision, o cluster.Observed) []client.VMInfo {
	list, y := []client.VMInfo{}, judge.SurveyOf(s, time.Now())
	for _, v := range s.VMs {
		list = append(list, rp.info(s, y, v, d, o))
	}
	return list
}

// VM describes one VM.
func (rp *Reporter) VM(ctx context.Context, name string) (client.VMInfo, error) {
	_, s, v, err := rp.records.LoadVM(ctx, name)
	if err != nil {
		return client.VMInfo{}, err
	}
	return rp.describe(s, v)
}

func (rp *Reporter) describe(s *registry.Snapshot, v client.VM) (client.VMInfo, error) {
	d, o, err := rp.planner.Plan(s, time.Now(), nil)
	if err != nil {
		return client.VMInfo{}, err
	}
	return rp.info(s, judge.SurveyOf(s, time.Now()), v, d, o), nil
}

// laggardDetail says why a VM has lost a backup that was too slow, until another is ordered.
func laggardDetail(st registry.State) string {
	if b := st.Backup; b != nil && b.Lagged {
		return "the backup on " + b.Host + " was dropped: " + b.Over
	}
	return ""
}

// lackingHosts says which hosts can't run a VM and why, or returns "".
func lackingHosts(s *registry.Snapshot, vm string) (text string) {
	for _, h := range s.Nodes {
		if why := s.Alive[h.Name].Lacks[vm]; why != "" {
			text = client.Joined(text, h.Name+" can't run it: "+why)
		}
	}
	return text
}

// addDiskCopies completes the description of a VM with its replicated disks.
func addDiskCopies(i *client.VMInfo, s *registry.Snapshot) {
	i.DiskCopies = observe.DiskCopies(s, i.VM)
	i.Detail = client.Joined(i.Detail, observe.SetAsideCopies(s, i.Name))
	reachable := slices.ContainsFunc(i.DiskCopies, func(c client.DiskCopy) bool { return c.State == client.DiskCurrent && !c.HostDown })
	if len(specs.ReplicatedDisks(i.Spec)) > 0 && !reachable && i.Filling == nil && i.Epoch > 0 && !i.Deleted {
		i.Detail = client.Joined(i.Detail, observe.WhereDisksAre(s, i.VM))
	}
}

// verificationDamage says what the last verification could not repair; empty if there is nothing.
func verificationDamage(v *client.Verification, vm string) string {
	if v == nil || v.Completed == nil || v.Completed.Unresolved == 0 {
		return ""
	}
	return fmt.Sprintf("%d sectors of its disks are damaged or differ between the hosts: tandem disk verify %s shows how to resolve that", v.Completed.Unresolved, vm)
}

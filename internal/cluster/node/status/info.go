// SPDX-License-Identifier: Apache-2.0

// Package status describes the VMs and the hosts for people.
package status

import (
	"cmp"
	"context"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/judge"
	"tandem/internal/cluster/node/advice"
	"tandem/internal/cluster/node/health"
	"tandem/internal/cluster/node/planner"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/overview"
	"tandem/internal/cluster/registry"
)

// Reporter describes the VMs and the hosts, and publishes their changes to the event stream.
type Reporter struct {
	records *records.Records
	planner *planner.Planner
	table   *processes.Table
	health  *health.Monitor
	Hub     *api.Hub
	advisor advice.Advisor

	published map[string]string // the JSON that was last sent on the event stream, by kind and name
	dormant   dormantVMs
}

// NewReporter connects a Reporter to the parts that it uses.
func NewReporter(rc *records.Records, pl *planner.Planner, table *processes.Table, hm *health.Monitor, hub *api.Hub, advisor advice.Advisor) *Reporter {
	return &Reporter{records: rc, planner: pl, table: table, health: hm, Hub: hub, advisor: advisor, published: map[string]string{}}
}

func addBackup(i *registry.VMInfo, c *client.CopyInfo) {
	if i.Backup == nil {
		i.Backup = c
	} else {
		i.MoreBackups = append(i.MoreBackups, c)
	}
}

// Info describes this daemon and the health of the cluster.
func (rp *Reporter) Info(context.Context) (client.Info, error) { return rp.infoWithSummary(), nil }

func (rp *Reporter) infoWithSummary() client.Info {
	i, view := rp.DaemonInfo(), rp.health.View.Load()
	var vms []registry.VMInfo
	switch {
	case i.Name == "", i.Starting:
		return i
	case i.Trouble != "":
		vms = rp.VMsHere()
	case view == nil:
		return i
	default:
		vms = view.VMs
	}
	o := overview.Of(i, registry.Texts(vms))
	i.Summary = &client.Summary{Severity: client.Severity(o.Level), Text: o.Summary}
	return i
}

// DaemonInfo is Info for callers inside the daemon, which need no summary.
func (rp *Reporter) DaemonInfo() client.Info {
	var i client.Info
	if rp.records.Settings() != nil {
		i.Name, i.Cluster = rp.records.Self(), rp.records.Settings().Cluster
		i.Voters, i.Heard = rp.records.Votes().Count()
		i.Health, i.TwoServers = rp.health.Components(), rp.records.Newest().IsPair()
		i.Tasks = rp.records.Newest().RunningTasks()
		_, outside := rp.records.Connected()
		if err := cmp.Or(rp.records.Obstacle(), rp.records.Trouble(), outside, rp.records.Votes().Trouble()); err != nil {
			i.Trouble = err.Error()
		}
		i.Conditions = rp.health.Conditions(i.Trouble)
		i.Advice, i.Starting = rp.advisor.Advise(), i.Conditions.Has(condition.DaemonStarting)
	}
	return i
}

// Nodes describes the hosts and the witnesses.
func (rp *Reporter) Nodes(ctx context.Context) ([]client.NodeInfo, error) {
	s, err := rp.records.Current(ctx)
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
	survey := judge.SurveyOf(s, time.Now())
	for _, h := range s.Nodes {
		a, up := s.Alive[h.Name]
		i := client.NodeInfo{Node: h, State: "down", CPUs: a.CPUs, Memory: a.Memory, Versions: a.Versions, SandboxGap: a.SandboxGap, Self: h.Name == rp.records.Self()}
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
				i.Left, i.Primaries, i.Backups = max(st.Memory, 0), st.Primaries, st.Backups
			}
		}
		i.Etcd, i.Health = rp.records.EtcdRoleOf(h.Name), survey.Node(h).State
		if i.Standing = i.State; h.Witness || up {
			i.Standing = cmp.Or(i.Health, client.Unknown)
		}
		i.Gone = !up && (!h.Witness || i.Health == client.Down)
		i.Maintenance, _ = survey.Maintenance(h, rp.health.Voters())
		if h.Evacuation != "" {
			i.Entrances = judge.AddressesThrough(s, h.Name, time.Now())
		}
		i.DiskSize, i.DiskFree = s.Storage[h.Name].Size, s.Storage[h.Name].Free
		list = append(list, i)
	}
	return list
}

// info describes a VM. The plan must be made from the same records, or it could call a pair protected that no longer exists.
func (rp *Reporter) info(s *registry.Snapshot, survey judge.Survey, v registry.VM, plan planner.VMPlan) registry.VMInfo {
	i := registry.VMInfo{VM: v, Epoch: s.Claims[v.Name].Epoch, Template: s.Template(v)}
	i.Version = observe.VersionOf(s, v)
	facts := rp.factsOf(s, v, plan)
	i.BackupsReady, i.BackupsWanted = facts.Plan.Backups, facts.Plan.Wanted
	i.Agent, i.GuestFrozen = facts.Primary.Agent, facts.Primary.GuestFrozen
	i.Firewall, i.Dropped = observe.PacketsOf(s, v)
	i.RoutedCard = observe.RoutedCardOf(s, v)
	if f := cmp.Or(s.Provisioning(v), s.FailedRestore(v)); f != nil {
		i.Filling = &client.Filling{From: f.From, Node: f.Node, Size: f.Size, Done: f.Done, Over: f.Over, Intact: f.Intact}
	}
	if r := s.Schedule(v); r != nil {
		i.Schedule = new(observe.ScheduleOf(*r))
	}
	copies := s.Copies[v.Name]
	show := func(c cluster.Copy) *client.CopyInfo {
		if c.State == cluster.NoCopy {
			return nil
		}
		i.Address = cmp.Or(i.Address, copies[c.Host].Guest) // a new copy may not have seen it yet
		return &client.CopyInfo{Node: c.Host, State: c.State.String(), Address: copies[c.Host].Address, Program: copies[c.Host].Program, Machine: copies[c.Host].Machine}
	}
	if in := plan.Instance; in != nil {
		i.Primary = show(in.Primary)
		for _, c := range slices.Concat(in.Backups(), observe.Dismissed(s, *in)) {
			addBackup(&i, show(c))
		}
		i.Next, i.Failures = show(in.Next), in.Failures
		size, wanted := client.Size{CPUs: in.Size.CPUs, Memory: in.Size.Memory}, client.Size{CPUs: v.Spec.CPUs, Memory: v.Spec.Memory}
		if in.Primary.State == cluster.Running && size != wanted {
			i.Running = &size
		}
	}
	i.DiskCopies, i.Arrival = observe.DiskCopies(s, v), observe.ArrivalOf(s, v)
	i.Verification = observe.VerificationOf(s, v)
	i.Archive = observe.ArchiveOf(s, v, time.Now())
	survey.Describe(&i, facts)
	survey.MarkLost(i.Backups())
	return i
}

// factsOf combines the planner's status of a VM with the facts from the records.
func (rp *Reporter) factsOf(s *registry.Snapshot, v registry.VM, plan planner.VMPlan) judge.Facts {
	f := judge.FactsOf(s, v, rp.health.Voters())
	f.Plan, f.StartsOn = plan.Status, plan.To
	f.Obstacle = obstacleOf(s, v, f.Plan)
	switch {
	case f.Plan.Word == cluster.NoArbiter:
		f.Arbiter = rp.records.ArbiterProblem()
	case f.Plan.Backups > 1 && f.Plan.Wanted > 1:
		f.Arbiter = rp.records.TooFewVoters()
	}
	return f
}

// obstacleOf says what the planner's Hold leaves out.
func obstacleOf(s *registry.Snapshot, v registry.VM, plan cluster.Status) string {
	var parts []string
	if plan.Until != 0 {
		parts = append(parts, "the next try is at "+observe.TimeOf(plan.Until).UTC().Format(time.DateTime+" UTC"))
	}
	if plan.Fit[cluster.NoLabel].Count > 0 {
		parts = append(parts, observe.WhyNoHost(s, v))
		if v.Spec.AVX512 {
			parts = append(parts, "the VM has AVX-512, so its hosts need it too")
		}
	}
	lacksBackup := v.Power && v.FT && plan.Word != cluster.IsProtected
	if b := s.States[v.Name].Backup; lacksBackup && b != nil && b.Lagged {
		parts = append(parts, "the backup on "+b.Host+" was dropped: "+b.Over)
	}
	for _, h := range s.Nodes {
		if why := s.Alive[h.Name].Lacks[v.Name]; why != "" {
			parts = append(parts, h.Name+" can't run it: "+why)
		}
	}
	return client.Joined(parts...)
}

// VMs describes all VMs.
func (rp *Reporter) VMs(ctx context.Context) ([]registry.VMInfo, error) {
	s, err := rp.records.Current(ctx)
	if err != nil {
		return nil, err
	}
	d, o, err := rp.planner.Plan(s, time.Now(), nil)
	if err != nil {
		return nil, err
	}
	return rp.vmInfos(s, d, o, nil), nil
}

// vmInfos describes the VMs in the records, except for those whose description is kept.
func (rp *Reporter) vmInfos(s *registry.Snapshot, d cluster.Decision, o cluster.Observed, kept map[string]*registry.VMInfo) []registry.VMInfo {
	list, survey, plans := make([]registry.VMInfo, 0, len(s.VMs)), judge.SurveyOf(s, time.Now()), planner.Split(d, o)
	for at := range s.VMs {
		if v := &s.VMs[at]; kept[v.Name] != nil {
			list = append(list, *kept[v.Name])
		} else {
			list = append(list, rp.info(s, survey, *v, plans.Of(v.Name)))
		}
	}
	return list
}

// VM describes one VM.
func (rp *Reporter) VM(ctx context.Context, name string) (registry.VMInfo, error) {
	s, v, err := rp.records.CurrentVM(ctx, name)
	if err != nil {
		return registry.VMInfo{}, err
	}
	return rp.describe(s, v)
}

func (rp *Reporter) describe(s *registry.Snapshot, v registry.VM) (registry.VMInfo, error) {
	now := time.Now()
	survey := judge.SurveyFor(s, now, v)
	plan, err := rp.planner.PlanVM(s, survey, v, now)
	if err != nil {
		return registry.VMInfo{}, err
	}
	return rp.info(s, survey, v, plan), nil
}

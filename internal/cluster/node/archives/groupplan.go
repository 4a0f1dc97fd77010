// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"tandem/client"
	"tandem/internal/base/release"
	"tandem/internal/cluster"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/core/history"
	"tandem/internal/host/nic"
	"tandem/internal/services/archive"
)

// maxGroup bounds the VMs of a group, because one record has them all. Each also needs a task.
const maxGroup = 500

// groupPlanner makes the plan for a client.GroupRequest.
type groupPlanner struct {
	client.GroupRequest
	rw *Rewinder
	s  *registry.Snapshot

	plan     client.GroupPlan
	vms      []*candidate
	clusters []string // whose backups have the secrets
}

// candidate is a VM that a plan may take.
type candidate struct {
	client.PlannedVM
	asked  client.GroupMember
	source source
	member *archive.Member // nil unless the plan takes the VM
	author archive.Author  // of its moment
	work   *rewinding      // nil if it needs none
	end    history.Millis  // as in client.Staging
	loses  string          // why it needs a yes
}

// PlanGroup says what RewindGroup would do.
func (rw *Rewinder) PlanGroup(ctx context.Context, q client.GroupRequest) (client.GroupPlan, error) {
	p, err := rw.planGroup(ctx, q)
	return p.plan, err
}

func (rw *Rewinder) planGroup(ctx context.Context, q client.GroupRequest) (p *groupPlanner, err error) {
	p = &groupPlanner{GroupRequest: q, rw: rw}
	if _, p.s, err = rw.Records.Load(ctx); err != nil {
		return p, err
	}
	p.s, p.Restore, ctx = unsealed(rw.Records, p.s), q.Restore || q.All, archive.RetryFor(ctx, answerTime)
	if all := slices.Collect(maps.Keys(p.s.Archives)); p.All && p.Archive == "" && len(all) == 1 {
		p.Archive = all[0]
	}
	if running, found := p.underWay(); found {
		p.plan = running
		return p, nil
	}
	for _, step := range []func(context.Context) error{p.list, p.findMoments, p.readSites, p.align, p.planWork, p.listSecrets} {
		if err := step(ctx); err != nil {
			return p, err
		}
	}
	slices.SortStableFunc(p.vms, func(a, b *candidate) int { return cmp.Compare(a.StartOrder, b.StartOrder) })
	for _, c := range p.vms {
		p.plan.VMs = append(p.plan.VMs, c.PlannedVM)
	}
	return p, nil
}

// underWay returns the plan of a task that is carrying out the same restore.
func (p *groupPlanner) underWay() (client.GroupPlan, bool) {
	var w grouping
	t, found := p.s.FindTask(func(t registry.Task) bool {
		w = grouping{}
		if t.Kind != client.TaskGroupRewind || t.State != client.TaskRunning || t.Step == "" || json.Unmarshal(t.Work, &w) != nil {
			return false
		}
		w.Request.Yes = p.Yes
		ours, _ := json.Marshal(p.GroupRequest) // both were decoded from JSON
		theirs, _ := json.Marshal(w.Request)
		return p.Restore && bytes.Equal(ours, theirs)
	})
	w.Plan.Task, w.Plan.Conflicts = t.ID, nil
	return w.Plan, found
}

// list checks the request, and names the candidates.
func (p *groupPlanner) list(ctx context.Context) error {
	members := slices.Clone(p.VMs)
	if p.All {
		names, err := p.archivedVMs(ctx)
		if err != nil {
			return err
		}
		if i := slices.IndexFunc(members, func(m client.GroupMember) bool { return !slices.Contains(names, m.Name) }); i >= 0 {
			return api.Failf(http.StatusNotFound, "the archive %s has no history of %.80s: check the name; it has %s", p.Archive, members[i].Name, cmp.Or(listOf(names), "no VM"))
		}
		for _, name := range names {
			if !slices.ContainsFunc(members, func(m client.GroupMember) bool { return m.Name == name }) {
				members = append(members, client.GroupMember{Name: name})
			}
		}
	}
	slices.SortFunc(members, func(a, b client.GroupMember) int { return cmp.Compare(a.Name, b.Name) })
	switch old := p.s.Before(release.Current); {
	case len(members) == 0 && p.All:
		return api.Failf(http.StatusNotFound, "the archive %s has no history of any VM: check its address, with the prefix", p.Archive)
	case len(members) == 0 || len(members) > maxGroup:
		return api.Refuse("name 1 to %d VMs", maxGroup)
	case len(old) > 0:
		return api.Failf(http.StatusConflict, "several VMs can go back together only when all machines have release %v: upgrade %s first", release.Current, listOf(old))
	}
	for i, m := range members {
		if i > 0 && members[i-1].Name == m.Name {
			return api.Refuse("%.80s is named twice: name each VM once", m.Name)
		}
		p.vms = append(p.vms, &candidate{PlannedVM: client.PlannedVM{Name: m.Name, Start: p.Start}, asked: m})
	}
	return nil
}

func (p *groupPlanner) archivedVMs(ctx context.Context) ([]string, error) {
	r, exists := p.s.Archives[p.Archive]
	if !exists {
		return nil, api.Failf(http.StatusNotFound, "there is no archive %.80q: tandem archive list shows the archives", p.Archive)
	}
	a, err := open(r, p.AsOf)
	if err != nil {
		return nil, err
	}
	return vmsOf(ctx, a)
}

// each calls do for the candidates at once. With All, a VM that is refused is left out, and the others go on.
func (p *groupPlanner) each(ctx context.Context, do func(context.Context, *candidate) error) error {
	const parallel = 8
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallel)
	for _, c := range p.vms {
		group.Go(func() error { return p.tolerate(c, do(ctx, c)) })
	}
	return group.Wait()
}

func (p *groupPlanner) tolerate(c *candidate, err error) error {
	f, refused := errors.AsType[client.Failure](err)
	lacking := refused && f.Code < http.StatusInternalServerError || errors.As(err, new(*archive.LossError))
	if !p.All || !lacking {
		return err
	}
	c.leave(err.Error())
	c.Action = client.PlanRefuse
	return nil
}

func (c *candidate) leave(why string) {
	c.PlannedVM, c.member, c.work = client.PlannedVM{Name: c.Name, Action: client.PlanLeave, Why: why}, nil, nil
}

// findMoments decides what to do with each VM, and finds its own moment.
func (p *groupPlanner) findMoments(ctx context.Context) error {
	return p.each(ctx, func(ctx context.Context, c *candidate) (err error) {
		if c.source, err = sourceOf(ctx, p.s, c.Name, client.Moment{Archive: p.Archive, Branch: c.asked.Branch, AsOf: p.AsOf}); err != nil {
			return err
		}
		src, next := c.source, (*archive.Takeover)(nil)
		if next, err = p.chooseAction(ctx, c); err != nil || c.Action == client.PlanKeep {
			return err
		} else if next != nil || c.Action == client.PlanContinue {
			src.History = src.Others()
		}
		m, err := src.find(ctx, p.Time, time.Time{})
		if err != nil {
			return err
		}
		if p.Restore && p.Time.IsZero() && (!p.Yes || !p.Start) {
			if c.end, err = src.EndOf(ctx, m.Branch); err != nil {
				return explain(err)
			}
		}
		var signed history.Millis
		c.member = &archive.Member{History: src.History, Moment: m}
		if c.author, signed, err = src.AuthorOf(ctx, m.Base.Run); err == nil && next != nil && p.Time.IsZero() && signed < next.Noted {
			return api.Failf(http.StatusConflict, "the %s that has replaced this one has no base in the archive yet: run tandem archive leave %[1]s in its cluster, and try again", c.Name)
		}
		return explain(err)
	})
}

// chooseAction sets a candidate's action. For a VM that takes its work back, it returns the takeover that has replaced it.
func (p *groupPlanner) chooseAction(ctx context.Context, c *candidate) (*archive.Takeover, error) {
	v, exists := p.s.VM(c.Name)
	switch _, busy := p.s.TaskOf(c.Name, client.TaskRewind); {
	case !p.Restore:
		c.Action = client.PlanRewind
		return nil, checkRewind(p.s, c.Name, p.request(c))
	case !exists || v.Deleted || observe.HasOnlyDefinition(p.s, v):
		c.Action = client.PlanRestore
		return nil, nil
	case isStaged(p.s, v) && !observe.IsOn(p.s, v) && !busy:
		c.Action = client.PlanContinue
		return nil, nil
	}
	next, err := successorOf(ctx, c.source, v)
	switch {
	case next == nil:
		c.Action, c.Why, c.Start = client.PlanKeep, "the cluster has it already", false
	case observe.IsOn(p.s, v):
		c.Action, c.Why, c.Start, c.Replaced = client.PlanKeep, "it is on here; to give it the other site's work instead, stop it first", false, true
	default:
		c.Action = client.PlanTakeBack
		var end history.Millis
		if end, err = c.source.EndOf(ctx, authorOf(p.s, v).Branch); end > next.Began {
			c.loses = fmt.Sprintf("%s has run here until %s, after it was replaced, and that work would be taken back", c.Name, text(end))
		}
	}
	return next, explain(err)
}

// checkContinued compares a VM that an earlier request has restored with what this one would restore. If the archive has moved on,
// the VM is brought up to date.
func (p *groupPlanner) checkContinued(ctx context.Context, c *candidate) error {
	v, _ := p.s.VM(c.Name)
	was, now := v.Succession.Restored, c.Moment
	if was.Branch != now.Branch || !was.Time.Equal(now.Time) || len(c.Partners) > 0 && was.Entry != now.Entry {
		c.Action, c.asked.Networks = client.PlanTakeBack, nil
		if chosen := v.Succession.Staged.End.IsZero(); chosen || now.Time.Before(was.Time) {
			c.loses = fmt.Sprintf("%s was restored as of %s, and would now be brought to %s", c.Name, text(archive.MillisOf(was.Time)), text(c.member.Moment.Time))
		}
		return nil
	}
	end, err := c.source.EndOf(ctx, c.member.Moment.Branch)
	if c.Start && !p.Time.IsZero() && time.Since(archive.TimeOf(end)) < aliveTime {
		c.loses = fmt.Sprintf("the original %s has just written to the archive, so two may be running", c.Name)
	}
	return explain(err)
}

func (p *groupPlanner) request(c *candidate) client.RewindRequest {
	q := client.RewindRequest{Moment: c.Moment, Yes: p.Yes, Boot: p.Boot, Start: c.Start, Networks: c.asked.Networks, DiscardPresent: p.DiscardPresent, RewriteDisks: p.RewriteDisks}
	if c.Action == client.PlanRestore {
		q.As = c.Name
	}
	return q
}

func (p *groupPlanner) taken() []*candidate {
	return slices.DeleteFunc(slices.Clone(p.vms), func(c *candidate) bool { return c.member == nil })
}

// readSites reads the backups of the clusters that have written the moments. With All, those say which VMs come back.
func (p *groupPlanner) readSites(ctx context.Context) error {
	sites := map[string]siteBackup{}
	for _, c := range p.taken() {
		id := c.author.Cluster
		if _, read := sites[id]; !read && p.Restore {
			b, err := readSite(ctx, c.source.Archive, id, p.Time)
			if sites[id] = b; err != nil {
				return explain(err)
			}
		}
		b := sites[id]
		switch v, listed := b.VMs[c.Name]; {
		case !p.All:
		case b.time.IsZero():
			p.warn("the archive has no backup of the cluster, as before release 0.12: VMs that were deleted come back too, and notification targets, secrets and address agents do not")
		case !listed && c.author.Created.Before(b.time):
			c.leave("it was deleted")
		case listed && !v.Archived && archive.TimeOf(c.member.Moment.Time).Before(b.time.Add(time.Minute)):
			c.leave("it had stopped writing to this archive; name it to restore it as of " + text(c.member.Moment.Time))
		case listed && !v.On && c.Start:
			c.Start, c.Why = false, "it had been stopped"
		}
		if c.member != nil && !b.time.IsZero() && !slices.Contains(p.clusters, id) {
			p.clusters = append(p.clusters, id)
			p.noteLacks(b)
		}
	}
	return nil
}

// noteLacks says what a cluster had that does not come back.
func (p *groupPlanner) noteLacks(b siteBackup) {
	if !p.All {
		return
	}
	for _, name := range slices.Sorted(maps.Keys(b.VMs)) {
		_, here := p.s.VM(name)
		if !here && etcd.ValidName(name) && !slices.ContainsFunc(p.vms, func(c *candidate) bool { return c.Name == name }) {
			p.vms = append(p.vms, &candidate{PlannedVM: client.PlannedVM{Name: name, Action: client.PlanLeave, Why: "the archive has no history of it"}})
		}
	}
	if len(b.Lacks) > 0 {
		p.warn("the old cluster's %.200s are not in the archive: add them again where you need them", listOf(b.Lacks))
	}
}

func (p *groupPlanner) warn(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(p.plan.Warnings, text) {
		p.plan.Warnings = append(p.plan.Warnings, text)
	}
}

// align gives the VMs one moment.
func (p *groupPlanner) align(ctx context.Context) error {
	var members []*archive.Member
	for _, c := range p.taken() {
		members = append(members, c.member)
		for _, text := range c.source.warnings(c.member.Moment) {
			if c.Action != client.PlanTakeBack || !c.member.Moment.Foreign {
				p.warn("%s", text)
			}
		}
	}
	if err := archive.Align(ctx, members); err != nil {
		return explain(err)
	}
	warnings, conflicts := concerns(members)
	p.plan.Warnings, p.plan.Conflicts = append(p.plan.Warnings, warnings...), conflicts
	for _, c := range p.taken() {
		c.Moment = c.source.exactly(c.member.Moment, p.AsOf)
		for _, other := range c.member.Partners {
			c.Partners = append(c.Partners, other.Name())
		}
		slices.Sort(c.Partners)
	}
	return nil
}

// planWork plans each VM's own task, and finds the partners that would be left behind.
func (p *groupPlanner) planWork(ctx context.Context) error {
	p.chooseHosts()
	if err := p.each(ctx, p.planVM); err != nil {
		return err
	}
	owners := map[netip.Addr]string{}
	for _, c := range p.taken() {
		card, _ := vmspec.Spec{Cards: nic.Cards(c.Networks)}.Route()
		for _, address := range card.Addresses {
			if other := owners[address]; other != "" {
				return api.Failf(http.StatusConflict, "%s and %s would both have the address %v: give one of them another with --network", other, c.Name, address)
			}
			owners[address] = c.Name
		}
		partners, err := c.source.partnersSince(ctx, p.s, c.member.Moment)
		if err != nil {
			return err
		}
		if c.LeftBehind = slices.DeleteFunc(partners, func(name string) bool { return !p.leavesBehind(name) }); len(c.LeftBehind) > 0 {
			p.plan.Conflicts = append(p.plan.Conflicts, fmt.Sprintf("%s has talked to %s, which would not go back with it", c.Name, listOf(c.LeftBehind)))
		}
		if c.loses != "" {
			p.plan.Conflicts = append(p.plan.Conflicts, c.loses)
		}
	}
	return nil
}

// leavesBehind reports whether a VM exists, or could come back, and the plan does not take it.
func (p *groupPlanner) leavesBehind(name string) bool {
	_, exists := p.s.VM(name)
	if i := slices.IndexFunc(p.vms, func(c *candidate) bool { return c.Name == name }); i >= 0 {
		return p.vms[i].member == nil && (exists || p.vms[i].Action == client.PlanRefuse)
	}
	return exists || p.Restore && !p.All
}

// chooseHosts spreads the new VMs over the servers by their free memory.
func (p *groupPlanner) chooseHosts() {
	room := map[string]int64{}
	for _, h := range observe.Staying(p.s, p.s.Nodes) {
		if p.s.IsAlive(h.Name) && !h.Cordoned {
			room[h.Name] = observe.RoomOn(p.s, h.Name)
		}
	}
	for _, c := range p.taken() {
		var d definition
		if c.Action != client.PlanRestore || json.Unmarshal(c.member.Moment.Base.Definition, &d) != nil { // its own plan reports the error
			continue
		}
		d.Spec.Labels = nil // those that no host has are dropped
		for _, name := range slices.Sorted(maps.Keys(room)) {
			h, _ := p.s.Node(name)
			suits := len(observe.Lacks(p.s, registry.VM{Spec: d.Spec}, h)) == 0
			if suits && (c.Host == "" || room[name] > room[c.Host]) {
				c.Host = name
			}
		}
		if c.Host != "" {
			room[c.Host] -= d.Spec.Memory + cluster.DefaultPolicy().Overhead
		}
	}
}

func (p *groupPlanner) planVM(ctx context.Context, c *candidate) error {
	v, _ := p.s.VM(c.Name)
	c.StartOrder, c.Networks = v.Spec.StartOrder, v.Spec.Networks()
	if c.Action == client.PlanContinue {
		if err := p.checkContinued(ctx, c); err != nil {
			return err
		}
	}
	if c.member == nil || c.Action == client.PlanContinue {
		return nil
	}
	w := p.rw.newRewinding(c.Name, p.request(c))
	w.source, w.moment, w.host = c.source, &c.member.Moment, c.Host
	w.InGroup, w.TakesBack, w.End = true, c.Action == client.PlanTakeBack, c.end
	if err := checkRewind(p.s, c.Name, w.Request); err != nil {
		return err
	}
	if err := w.plan(ctx, p.s); err != nil {
		return fmt.Errorf("%s: %w", c.Name, err)
	}
	if c.work, c.Host = w, cmp.Or(w.host, p.rw.Records.Self()); c.Action == client.PlanRestore {
		c.StartOrder, c.Networks = w.Definition.Spec.StartOrder, w.Definition.Spec.Networks()
	}
	if len(c.asked.Networks) > 0 {
		if c.Networks = c.asked.Networks; !p.Boot {
			c.Why = "its memory has the old addresses, so the guest learns the new ones when it renews its lease, up to five minutes after its moment"
		}
	}
	return nil
}

func (p *groupPlanner) listSecrets(ctx context.Context) error {
	w := p.grouping()
	adders, err := w.missingSecrets(ctx)
	p.plan.Warnings = append(p.plan.Warnings, w.incomplete...)
	p.plan.Secrets = slices.SortedFunc(maps.Keys(adders), func(a, b client.SecretItem) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name))
	})
	return err
}

// grouping returns the work of the plan's task, without the plan.
func (p *groupPlanner) grouping() *grouping {
	w := &grouping{rw: p.rw, Request: p.GroupRequest, Clusters: p.clusters}
	for _, c := range p.taken() {
		w.Archive, w.Plan.VMs = c.source.archive, append(w.Plan.VMs, c.PlannedVM)
	}
	return w
}

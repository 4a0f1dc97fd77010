// SPDX-License-Identifier: Apache-2.0

package truth

import (
	"fmt"
	"io"
	"net/netip"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/judge"
	"tandem/internal/cluster/notify"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/probe"
	"tandem/internal/cluster/registry"
)

const (
	// StepTime is how long the cluster gets after each step. Its longest wait is the minute for a guest's first answer, and then for the message.
	StepTime = 90 * time.Second
	// holdTime is how long the rules are checked after that.
	holdTime = 15 * time.Second

	actionGap = 6 * time.Second
	bootTime  = 8 * time.Second
	cloneTime = 4 * time.Second
	leaseTime = 5 * time.Second

	vmName = "db"
	none   = -1
)

// simulation is two servers, their records and one VM.
type simulation struct {
	site   Site
	faults []Action
	lan    lan
	now    time.Time
	trace  io.Writer

	servers [2]server
	primary int // a server, or none
	guest   guest
	tokens  int
	table   netip.Addr    // the guest's address as the switches have learned it
	off     *cluster.Copy // the primary, if its guest has powered off

	records *registry.Snapshot
	changed time.Time // when the records last have
	info    client.VMInfo
	view    *judge.View
	outages registry.OutageLog
	ledger  notify.Ledger
	automation
	referee
}

// server is a host with its daemon.
type server struct {
	name     string
	off      bool
	started  time.Time // its daemon, which may be in the future
	reported time.Time
	copy     *replica

	prober   *probe.Prober
	missed   []missedQuestion
	recorder judge.Recorder
	writer   notify.Writer
}

// State is how things stand after a step.
type State struct {
	Primary           string
	Served            bool
	Status            string
	Answers, Failover client.Verdict
	ToldDown          bool // the last message about it has said that the VM is down
}

// Result is what a simulation has found.
type Result struct {
	States         []State
	Resets, Starts int         // that the cluster has made by itself
	Broken         error       // the first rule that did not hold
	Limits         []BlindSpot // that have excused a rule
}

// Simulate runs a scenario. If trace is not nil, it gets all that happens.
func Simulate(sc Scenario, trace io.Writer) Result {
	s := newSimulation(sc.Site, trace)
	for n, step := range sc.Steps {
		s.moves, s.newFaults = 0, 0
		for _, a := range step {
			s.log("== %v", a)
			s.do(a)
			s.run(actionGap, false)
		}
		s.run(StepTime-actionGap, false)
		s.run(holdTime, true)
		if s.Broken != nil {
			s.Broken = fmt.Errorf("%w\n\t%v", s.Broken, Scenario{sc.Site, sc.Steps[:n+1]})
			break
		}
		s.States = append(s.States, s.state())
	}
	return s.Result
}

func newSimulation(site Site, trace io.Writer) *simulation {
	s := &simulation{site: site, lan: lanOf(site, nil), now: time.Unix(1800057600, 0).UTC(), trace: trace, primary: none}
	v := client.VM{Name: vmName, FT: true, Spec: client.Spec{CPUs: 1, Memory: 1 << 28, Host: "a", Network: "tap:db0,bridge=br0"}}
	if site.Tag == ByCard {
		v.Spec.Network += fmt.Sprint(",vlan=", VLAN)
	}
	if site.Port {
		v.Spec.Service = 6379
	}
	if site.Told { // as the manual advises
		v.Spec.ServiceAddress, v.Spec.CheckCommands = usualAddress.String(), []string{"redis-cli ping"}
		if s.lan.route == direct && !s.lan.firewall {
			v.Spec.Checks, v.Spec.CheckCommands = []string{`tcp:6379,send=PING\r\n,expect=PONG`}, nil
		}
	}
	if site.Automatic {
		automate(&v.Spec)
	}
	s.records = &registry.Snapshot{VMs: []client.VM{v}, Nodes: []client.Node{{Name: "a"}, {Name: "b"}, {Name: witness, Witness: true}},
		Alive: map[string]registry.Alive{}, Claims: map[string]registry.Claim{}, States: map[string]registry.State{},
		Copies: map[string]map[string]registry.Copy{vmName: {}}, Beside: registry.Beside{Proofs: map[string]registry.Proof{}}}
	for at := range s.records.Nodes {
		s.records.Nodes[at].Release = client.CurrentRelease
	}
	s.ledger.Targets = []client.NotifyTarget{{Name: "operator"}}
	for i := range s.servers {
		s.startDaemon(i, -time.Minute)
	}
	return s
}

func (s *simulation) vm() *client.VM { return &s.records.VMs[0] }

func (s *simulation) log(format string, args ...any) {
	if s.trace != nil {
		_, _ = fmt.Fprintf(s.trace, s.now.Format("04:05 ")+format+"\n", args...)
	}
}

// startDaemon starts a daemon that knows only what the records say.
func (s *simulation) startDaemon(i int, after time.Duration) {
	name := machines[i]
	s.servers[i] = server{name: name, started: s.now.Add(after), copy: s.servers[i].copy, reported: s.servers[i].reported,
		prober: probe.New(5 * time.Second), recorder: judge.Recorder{Node: name}, writer: notify.Writer{Host: name}}
}

// isUp reports whether a server's daemon takes part in the cluster.
func (s *simulation) isUp(i int) bool {
	return !s.servers[i].off && !s.lan.ports[i].cluster && !s.now.Before(s.servers[i].started)
}

func (s *simulation) do(a Action) {
	switch a.Kind {
	case Start, Stop:
		s.vm().Power, s.vm().Told = a.Kind == Start, s.now.Unix()
		s.vm().Revision++
		if a.Kind == Start {
			s.vm().Asked = s.vm().Revision
		}
	case PowerOff:
		s.guestPowersOff()
	case Mute:
		for _, c := range s.info.Conditions {
			if !condition.IsTransient(c) {
				s.records.Noted = s.records.Noted.With(condition.Mute{VM: vmName, Mute: client.Mute{Condition: c.ID}})
			}
		}
	case Move:
		if s.primary != none && s.isUp(1-s.primary) {
			s.vm().Move = &client.Move{Role: observe.RolePrimary, To: machines[1-s.primary], Since: s.now.Unix()}
		}
	case Failover:
		if s.hasBackup() && !s.lan.ports[2].cluster {
			s.servers[s.primary].off = true
		}
	case Return:
		for i := range s.servers {
			if s.servers[i].off {
				s.startDaemon(i, 0)
			}
		}
	case Reboot:
		s.guest.booted, s.guest.ip = s.now, netip.Addr{}
		if s.primary != none {
			c := s.records.Copies[vmName][machines[s.primary]]
			c.PowerOns++
			s.records.Copies[vmName][machines[s.primary]] = c
		}
	case RestartDaemon:
		if i := slices.Index(machines, a.Machine); a.Machine != witness && !s.servers[i].off {
			s.startDaemon(i, 3*time.Second)
		}
	case PowerCut:
		s.powerOff()
		clear(s.records.Alive)
		s.now = s.now.Add(time.Minute)
		s.startDaemon(0, 0)
		s.startDaemon(1, 0)
	case Accept:
		s.records.Noted, s.records.Proofs[vmName], _ = judge.Accept(s.records, &s.info, "")
		s.hadAddress = s.hadAddress && !s.lan.moved
	case Recovery, HungAgent, DiskOutage, Work:
		s.tempt(a.Kind)
	case Repair:
		s.faults, s.hungAgent = nil, false
	default:
		s.faults, s.newFaults = append(s.faults, a), s.newFaults+1
	}
	s.lan, s.changed = lanOf(s.site, s.faults), s.now
}

// run lets time pass, in longer ticks while nothing changes.
func (s *simulation) run(d time.Duration, checked bool) {
	for end := s.now.Add(d); s.now.Before(end); {
		before, tick := s.now, 5*time.Second
		if s.now.Sub(s.changed) < 6*time.Second {
			tick = probe.AskTime
		}
		s.now = s.now.Add(tick)
		s.runService()
		s.runCopies(tick)
		s.runGuest()
		s.collect()
		if !s.changed.Before(before) || s.records.Proofs[vmName].Starting || len(s.records.Noted.Mutes) > 0 || s.site.Automatic {
			s.decide()
		}
		s.tell()
		if s.watch(); checked {
			s.checkRules()
		}
	}
}

// collect has each daemon make its tests and publish its report.
func (s *simulation) collect() {
	checks := []registry.Check{{Subject: client.Subject(client.KindMember, witness)}}
	if s.lan.ports[2].cluster {
		checks[0].Trouble = "it does not answer"
	}
	for i := range s.servers {
		h := &s.servers[i]
		last := s.records.Alive[h.name].Health
		if !s.isUp(i) {
			if last != nil && s.now.Sub(h.reported) >= leaseTime {
				delete(s.records.Alive, h.name)
				s.changed = s.now
			}
			continue
		}
		h.reported = s.now
		report := registry.Report{Checks: checks, Evidence: s.test(i), Proves: true, Reflects: s.now.Sub(h.started) >= 5*time.Second}
		if last == nil || last.Reflects != report.Reflects || !slices.Equal(last.Checks, checks) || !probe.Same(last.Evidence, report.Evidence) {
			s.records.Alive[h.name], s.changed = registry.Alive{Health: new(report)}, s.now
		}
	}
}

// decide does what a turn of the daemons' loops does.
func (s *simulation) decide() {
	y, v := judge.SurveyOf(s.records, s.now), *s.vm()
	if s.primary != none && y.Keeper(vmName) != "" {
		if p, changed := y.Remember(v); changed {
			s.records.Proofs[vmName], s.changed = p, s.now
		}
	}
	in, observed := s.instance(), cluster.Observed{Now: observe.Ticks(s.now)}
	y.ObserveFitness(v, &in)
	observed.VMs = []cluster.Instance{in}
	for _, name := range machines[:2] {
		h := cluster.Host{Name: name, State: cluster.Down, CPUs: 4, Memory: 1 << 32, Free: 1 << 32, Versions: []cluster.Version{1}}
		if _, up := s.records.Alive[name]; up {
			h.State = cluster.Up
		}
		observed.Hosts = append(observed.Hosts, h)
	}
	desired := observe.DesiredOf(v)
	desired.Host = judge.StartHost(s.records, v)
	d, err := cluster.Plan(cluster.Desired{Policy: cluster.DefaultPolicy(), VMs: []cluster.VM{desired}}, observed)
	if err != nil {
		panic(err)
	}
	show := func(c cluster.Copy) *client.CopyInfo {
		if c.State == cluster.NoCopy {
			return nil
		}
		return &client.CopyInfo{Node: c.Host, State: c.State.String()}
	}
	facts := judge.FactsOf(s.records, v, machines)
	facts.Plan = d.VMs[0]
	s.info = client.VMInfo{VM: v, Primary: show(in.Primary), Backup: show(in.Backup)}
	y.Describe(&s.info, facts)
	s.view = y.View([]client.VMInfo{s.info}, machines)
	if noted, changed := s.records.Noted.Follow(s.view.Conditions, s.view.VMs, s.now); changed {
		s.records.Noted, s.changed = noted, s.now
	}
	s.logStatus()
	s.restartGuest()
	for _, a := range d.Actions {
		if s.isUp(slices.Index(machines, a.By)) {
			s.execute(a)
		}
	}
	if m := v.Move; m != nil && (d.VMs[0].Hold == cluster.NoHost || s.primary == none || m.To == machines[s.primary]) {
		s.vm().Move, s.changed = nil, s.now
	}
}

func (s *simulation) logStatus() {
	if s.trace == nil {
		return
	}
	s.log("%+v: %s | %s", s.state(), s.info.GuestAnswers.Detail, s.info.FailoverWorks.Detail)
	for _, c := range s.info.Conditions {
		s.log("\t%v %s", c.Level(), c.ID)
	}
	for _, name := range machines {
		if report := s.records.Alive[name].Health; report != nil {
			var text string
			for f := range report.Evidence[vmName].All {
				text += fmt.Sprintf(" %s/%d=%s%s", f.Test, f.VLAN, f.Result, map[bool]string{false: "?"}[f.Steady])
			}
			s.log("\t%s:%s", name, text)
		}
	}
}

// tell has the first daemon record outages and write messages.
func (s *simulation) tell() {
	for i := range s.servers {
		if h := &s.servers[i]; s.isUp(i) {
			h.recorder.Update(&s.outages, s.view, s.now)
			plans := s.view.Plans(nil, s.now)
			plans.Self = h.name
			h.writer.Step(&s.ledger, s.view.Troubles(&s.ledger, s.outages.Outages, plans), s.now)
			break
		}
	}
	if s.isUp(0) {
		s.servers[1].writer.Interrupt()
	} else {
		s.servers[0].writer.Interrupt()
	}
	for _, d := range s.ledger.Outbox {
		s.log("message: %s", d.Message.Title)
		s.checkMessage(d.Message)
	}
	s.ledger.Outbox, s.outages.Unsent = nil, nil
}

func (s *simulation) state() State {
	st := State{Served: s.isServed(), Status: s.info.Status, Answers: s.info.GuestAnswers.Verdict, Failover: s.info.FailoverWorks.Verdict}
	if _, st.ToldDown = s.ledger.Told(notify.Down, vmName); s.primary != none {
		st.Primary = machines[s.primary]
	}
	return st
}

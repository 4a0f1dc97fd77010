// SPDX-License-Identifier: Apache-2.0

package truth

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/notify"
	"tandem/internal/cluster/observe"
	"tandem/test/machines"
)

// operator is what the operator has asked for, and has last seen. All of it goes through the daemons' API, except the ledger.
type operator struct {
	wanted    bool // the VM should run
	moveAsked time.Time
	evacuated [2]bool
	alone     [2]bool // the server has continued without the others, and has not met them since
	forgot    bool    // a server has continued with incomplete records, or both servers have continued and one must give its records up
	muting    bool    // the cluster has a mute, which outlasts short absences of its condition
	info      client.VMInfo
	ledger    notify.Ledger
}

type requests = func(context.Context, *client.Client) error

// install makes the cluster and its VM.
func (s *simulation) install() error {
	err := s.Build(s.site.Shape)
	q := s.NewVM(vmName, "a", s.site.Setup)
	q.Start = false
	s.configure(&q.Spec)
	defer s.Sleep(actionGap + machines.Tick/2) // from now on, actions fall between two ticks
	return errors.Join(err, s.ask(func(ctx context.Context, api *client.Client) error {
		return errors.Join(api.Create(ctx, q),
			api.SetNotificationTarget(ctx, client.NotifyTarget{Name: "operator", Webhook: "https://example.org/"}))
	}))
}

func (s *simulation) configure(spec *client.Spec) {
	if s.site.Tag == ByCard {
		spec.Network += fmt.Sprint(",vlan=", VLAN)
	}
	if s.site.isPrivate() {
		spec.Network += fmt.Sprint(",", privateAddress)
	}
	if s.site.Port {
		spec.Service = 6379
	}
	if s.site.Told { // as the manual advises
		spec.ServiceAddress, spec.CheckCommands = s.site.address().String(), []string{"redis-cli ping"}
		if s.lan.route == direct && !s.lan.firewall {
			spec.Checks, spec.CheckCommands = []string{`tcp:6379,send=PING\r\n,expect=PONG`}, nil
		}
	}
	if s.site.Automatic {
		automate(spec)
	}
	if s.site.Fast {
		spec.FailoverTime = "50ms"
	}
}

// console returns the machine at which the operator types, or nil.
func (s *simulation) console() *machines.Machine {
	for i, m := range s.Machines[:2] {
		if s.isUp(i) {
			return m
		}
	}
	return nil
}

func (s *simulation) ask(do requests) error {
	err := errors.New("no server is up")
	if m := s.console(); m != nil {
		err = m.Ask(do)
	}
	if err != nil {
		s.Logf("the operator reads: %v", err)
	}
	return err
}

// readStatus reads the status, and reports whether the cluster has given one.
func (s *simulation) readStatus() bool {
	var info client.VMInfo
	var ledger notify.Ledger
	var mutes []client.Mute
	err := s.ask(func(ctx context.Context, api *client.Client) (err error) {
		if info, err = api.VM(ctx, vmName); err == nil {
			mutes, err = api.Mutes(ctx)
		}
		return err
	})
	if err == nil {
		s.muting = len(mutes) > 0
		err = s.console().Read(func(ctx context.Context, c *etcd.Client) error {
			return c.EditLedger(ctx, func(l *notify.Ledger) error { ledger = *l; return nil })
		})
	}
	s.info, s.ledger = info, ledger
	s.Logf("%+v: %s | %s", s.state(), info.GuestAnswers.Detail, info.FailoverWorks.Detail)
	for _, c := range info.Conditions {
		s.Logf("\t%v %s: %s %s", c.Level(), c.ID, c.Text(), c.Remedy)
	}
	return err == nil
}

// command gives a command if the cluster answers. The cluster may refuse it.
func (s *simulation) command(a Action) {
	if a.Kind == Advice {
		s.followAdvice()
		return
	}
	if !s.readStatus() {
		return
	}
	switch a.Kind {
	case Start, Stop:
		if a.Kind == Start && s.wanted && !s.poweredOff { // it would count for the next time that the guest powers off
			return
		}
		wanted, off := s.wanted, s.poweredOff
		s.wanted, s.poweredOff = a.Kind == Start, false
		if err := s.change(client.VMChange{Power: new(s.wanted), Force: true}); err != nil {
			s.wanted, s.poweredOff = wanted, off
		}
	case Mute:
		for _, c := range s.info.Conditions {
			if !condition.IsTransient(c) {
				s.mute(c.ID, 0)
			}
		}
		s.readStatus()
	case Rollback:
		restore := s.Etcd.Backup()
		s.applyEvent(Reboot)
		s.Sleep(2 * time.Second)
		restore()
		_ = s.ask(func(ctx context.Context, api *client.Client) error { return api.Confirm(ctx) })
	case Move:
		s.move()
	case Accept:
		s.hadAddress = s.hadAddress && !s.lan.moved
		_ = s.ask(func(ctx context.Context, api *client.Client) error {
			_, err := api.AcceptUnknown(ctx, vmName)
			return err
		})
	case LinkDown, LinkUp:
		_ = s.ask(func(ctx context.Context, api *client.Client) error {
			return api.SetLink(ctx, vmName, client.LinkRequest{Down: a.Kind == LinkDown})
		})
	case Quicken, Slacken:
		value := `"0"`
		if a.Kind == Quicken {
			value = `"50ms"`
		}
		_ = s.change(client.VMChange{Settings: client.Changes{"failover_time": []byte(value)}})
	case NoTieBreaker:
		_ = s.ask(func(ctx context.Context, api *client.Client) error {
			return api.ChangeOptions(ctx, client.OptionsChange{TieBreaker: new(false)})
		})
	case Evacuate, Restore:
		s.evacuate(slices.Index(names, a.Machine), a.Kind == Evacuate)
	}
}

func (s *simulation) change(q client.VMChange) error {
	return s.ask(func(ctx context.Context, api *client.Client) error { return api.ChangeVM(ctx, vmName, q) })
}

func (s *simulation) mute(id string, d time.Duration) {
	s.muting = true
	_ = s.ask(func(ctx context.Context, api *client.Client) error {
		_, err := api.Mute(ctx, id, client.MuteRequest{Reason: "planned work", Seconds: int64(d.Seconds())})
		return err
	})
}

func (s *simulation) move() {
	if s.primary != none && s.isUp(1-s.primary) {
		q := client.MoveRequest{Role: observe.RolePrimary, To: names[1-s.primary]}
		s.moveAsked = time.Now()
		if err := s.ask(func(ctx context.Context, api *client.Client) error { return api.Move(ctx, vmName, q) }); err != nil {
			s.moveAsked = time.Time{}
		}
	}
}

func (s *simulation) evacuate(server int, on bool) {
	how, was := "", s.evacuated[server]
	if on {
		how = observe.ForceEvacuate
	}
	s.evacuated[server] = on
	err := s.ask(func(ctx context.Context, api *client.Client) error {
		return api.ChangeNode(ctx, names[server], client.NodeChange{Evacuation: &how})
	})
	if err != nil {
		s.evacuated[server] = was
	}
}

// declareDead runs tandem cluster dead on a server, if the other machines really are off.
func (s *simulation) declareDead(last int, thenOff bool) {
	if s.Machines[1-last].Off && s.Machines[2].Off {
		err := s.ask(func(ctx context.Context, api *client.Client) error {
			q := client.ContinueRequest{Off: []string{names[1-last], witness}, AcceptRisk: true}
			answer, err := api.Continue(ctx, q)
			if answer.Quorum { // its daemon may have only just started
				time.Sleep(10 * time.Second)
				_, err = api.Continue(ctx, q)
			}
			return err
		})
		if err == nil && s.readStatus() {
			s.forgot = s.forgot || s.alone[1-last] || s.wanted != s.info.Power
			s.alone[last], s.wanted = true, s.info.Power
			s.forgetMissed(last)
		}
		if thenOff {
			s.Machines[last].PowerOff()
		}
	}
}

// advised are the commands that the operator types if a remedy has them. None of them accepts a loss of data.
var advised = []struct {
	words string
	Action
}{
	{"tandem cluster restore a", Action{Restore, "a"}},
	{"tandem cluster restore b", Action{Restore, "b"}},
	{"tandem link db up", Action{Kind: LinkUp}},
	{"tandem start db,", Action{Kind: Start}},
	{"tandem migrate db", Action{Kind: Move}},
}

// followAdvice does what the remedies say, and checks rule 8.
func (s *simulation) followAdvice() {
	const timeLimit = 6 * time.Minute // the planner waits for five minutes after many failures
	for end := time.Now().Add(timeLimit); time.Now().Before(end); s.Sleep(15 * time.Second) {
		if s.readStatus() && s.isAtItsBest() && (s.hasBackup() || s.site.Backups == 0) && s.isServed() {
			return
		}
		if !s.wanted {
			s.command(Action{Kind: Start})
		}
		for _, host := range names {
			if strings.Contains(s.info.Detail, "continue from that copy with 'tandem start db --from-stale "+host) {
				_ = s.ask(func(ctx context.Context, api *client.Client) error {
					_, err := api.StartStale(ctx, vmName, client.StaleStartRequest{Host: host, AcceptLoss: true})
					return err
				})
			}
		}
		for _, a := range advised {
			if slices.ContainsFunc(s.info.Conditions, func(c client.Condition) bool { return strings.Contains(c.Remedy, a.words) }) {
				s.command(a.Action)
			}
		}
	}
	s.Failf("rule 8: the remedies lead to no protected VM: %s: %s", s.info.Status, s.info.Detail)
}

// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/base/async"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/servicecheck"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/isolated"
	"tandem/internal/host/nic"
	"tandem/internal/host/rewind"
	"tandem/internal/host/route"
	"tandem/internal/services/archive"
)

// checkTrial is the part of a verification that starts a VM with its partners, and runs its checks against its copy.
//
// A failure counts only if nothing about the trial explains it. The result names no other VM, because a token that is limited to
// this one can read it.
type checkTrial struct {
	open    opener
	scope   client.Scope
	at      client.Moment
	fits    func(trial) error
	secret  func(name string) (string, error)
	sources []netip.Addr // from which the servers make their checks
	// passedLive reports whether the real VM has passed a check at the moment.
	passedLive func(vmspec.ServiceCheck) bool

	vms   trial
	lacks string // why the trial is not the whole application
}

// The reasons why a check's failure may be the trial's fault.
const (
	doubtHistory = "the archive has no usable moment of a VM that it talks to"
	doubtMemory  = "the memory does not suffice for all VMs that it talks to"
	doubtScope   = "the trial may not start all VMs that it talks to"
	doubtMoment  = "the VMs could not be given one moment"
	doubtOutside = "the copies have tried to reach machines outside the trial"
	doubtNAT     = "the trial has no NAT for its private guests"
	doubtLive    = "the VM itself is not known to have passed it at that moment"
	doubtReach   = "the trial can't make this check as the servers do"
)

// run returns nil for a VM that was off.
func (c *checkTrial) run(ctx context.Context, own *trialVM, like *rewind.Job) *client.Trial {
	c.gather(ctx, own)
	for {
		var result *client.Trial
		err := c.vms.run(ctx, like, func(ctx context.Context, n *isolated.Network, copies map[string]net.Conn) (err error) {
			result, err = c.examine(ctx, n, copies[own.source.vm])
			return err
		})
		switch failed, ofCopy := errors.AsType[copyError](err); {
		case err == nil:
			return result
		case !ofCopy || failed.vm == own.source.vm:
			return &client.Trial{Error: fmt.Sprintf("%.400s", explain(err))}
		default:
			c.vms, c.lacks = slices.DeleteFunc(c.vms, func(v *trialVM) bool { return v.source.vm == failed.vm }), doubtHistory
		}
	}
}

// gather finds the VM's partners and then theirs, as far as they fit, and gives them one moment.
func (c *checkTrial) gather(ctx context.Context, own *trialVM) {
	c.vms = trial{own}
	tried, verified := map[string]bool{own.source.vm: true}, own.Moment
	for i := 0; i < len(c.vms); i++ {
		partners, err := c.vms[i].partners(ctx)
		if err != nil {
			c.lacks = doubtHistory
		}
		for _, vm := range partners {
			if !tried[vm] {
				tried[vm], c.lacks = true, cmp.Or(c.add(ctx, vm), c.lacks)
			}
		}
	}
	switch warnings, conflicts, err := c.vms.align(ctx); {
	case err != nil:
		c.vms, c.lacks = trial{own.source.at(verified)}, doubtHistory
	case len(warnings)+len(conflicts) > 0:
		c.lacks = cmp.Or(c.lacks, doubtMoment)
	}
}

// add adds a partner, or says why it can't.
func (c *checkTrial) add(ctx context.Context, vm string) (doubt string) {
	if !c.scope.HasVM(vm) || len(c.vms) == maxTrial {
		return doubtScope
	}
	v, err := c.open.find(ctx, vm, client.Moment{Archive: c.at.Archive, Time: archive.TimeOf(c.vms[0].Moment.Time), AsOf: c.at.AsOf})
	switch {
	case err != nil:
		return doubtHistory
	case c.fits(append(slices.Clip(c.vms), v)) != nil:
		return doubtMemory
	}
	c.vms = append(c.vms, v)
	return ""
}

func (c *checkTrial) examine(ctx context.Context, n *isolated.Network, conn net.Conn) (*client.Trial, error) {
	guest, err := isolated.Connect(conn)
	if err != nil {
		return nil, err
	}
	if on, err := guest.Running(); !on {
		return nil, err
	}
	spec := c.vms[0].spec()
	if spec.ServiceAddress.IsValid() {
		guest.Address = spec.ServiceAddress
	}
	checks := spec.Checks()
	if spec.Service != 0 {
		checks = append(slices.Clip(checks), vmspec.ServiceCheck{Name: vmspec.PortCheck, Protocol: vmspec.TCP, Port: spec.Service})
	}
	result := &client.Trial{Partners: len(c.vms) - 1}
	for i, err := range async.Map(checks, func(check vmspec.ServiceCheck) error { return c.repeat(ctx, guest, check) }) {
		outcome := client.TrialCheck{Name: checks[i].Name}
		if err != nil {
			outcome.Error, outcome.Doubt = fmt.Sprintf("%.200s", err), c.doubt(checks[i], err, n)
		}
		result.Checks = append(result.Checks, outcome)
	}
	_, err = guest.Running()
	return result, err
}

// doubt says why a failure may be the trial's fault, or returns nothing.
func (c *checkTrial) doubt(check vmspec.ServiceCheck, err error, n *isolated.Network) string {
	switch {
	case errors.As(err, new(impossibleError)), errors.Is(err, servicecheck.ErrNotStarted):
		return doubtReach
	case !c.passedLive(check):
		return doubtLive
	case c.lacks != "":
		return c.lacks
	case len(n.Unreached()) > 0:
		return doubtOutside
	case n.LacksNAT():
		return doubtNAT
	case check.Protocol == vmspec.DNS: // it was asked only over TCP
		return doubtReach
	}
	return ""
}

// impossibleError says why a check was not made.
type impossibleError struct{ error }

// checkTime is how long a check is repeated, and how long each attempt may take at least. A copy's clock is slow at first, and its
// disks wait for the archive.
const checkTime = 30 * time.Second

// repeat makes a check until it passes. A service may admit only the servers, so it tries their addresses too.
func (c *checkTrial) repeat(ctx context.Context, guest *isolated.Copy, check vmspec.ServiceCheck) (err error) {
	secret := ""
	if check.Secret != "" {
		if secret, err = c.secret(check.Secret); err != nil {
			return impossibleError{err}
		}
	}
	if check.Protocol != vmspec.Command && !guest.Address.Is4() {
		return impossibleError{errors.New("the guest has no known IPv4 address")}
	}
	check.Timeout = max(check.Timeout, checkTime)
	sources := append([]netip.Addr{{}}, c.sources...)
	for i, began := 0, time.Now(); ; i++ {
		failure := attempt(ctx, guest, check, secret, sources[i%len(sources)])
		if err == nil || !errors.Is(failure, servicecheck.ErrSilent) { // an answer says more than silence
			err = failure
		}
		if failure == nil || i >= max(len(sources), 2) && time.Since(began) >= checkTime || !async.Sleep(ctx, time.Second) {
			return err
		}
	}
}

func attempt(ctx context.Context, guest *isolated.Copy, check vmspec.ServiceCheck, secret string, from netip.Addr) error {
	if check.Protocol == vmspec.Command {
		return servicecheck.RunCommand(check, secret, guest.Check)
	}
	return servicecheck.Run(ctx, check.WithSecret(secret), func(_ context.Context, network string) (net.Conn, error) {
		if network != "tcp" {
			return nil, servicecheck.ErrNoUDP
		}
		return guest.DialConn(isolated.Target{To: netip.AddrPortFrom(guest.Address, check.Port), From: from})
	})
}

// passes reports whether a host finds that a VM passes a check.
func passes(s *registry.Snapshot, vm string, check vmspec.ServiceCheck) bool {
	v, _ := s.VM(vm)
	digest := check.Digest() + s.SecretsOf(v)[check.Secret].ID
	return slices.ContainsFunc(s.Nodes, func(h client.Node) bool {
		e := cmp.Or(s.Alive[h.Name].Health, &registry.Report{}).Evidence[vm]
		if check.Text == "" { // the service port
			return e.Owner == s.Claims[vm].Owner && e.Find(client.TestPort, registry.Segment{}).Passes()
		}
		return e.Owner == s.Claims[vm].Owner && e.Check(digest).Passes()
	})
}

// try runs the trial of a verification. began has the records of the time at which its moment was the latest.
func (w *verifying) try(ctx context.Context, r *tasks.Run, began *registry.Snapshot, j *rewind.Job) *client.Trial {
	rc := w.rw.Records
	v, _ := began.VM(w.Of)
	c := checkTrial{open: w.rw.opener(began), scope: w.Scope, at: w.At}
	c.fits = func(t trial) error { return w.claim(ctx, r, registry.Need{Memory: t.partnersMemory()}) }
	c.secret = func(name string) (string, error) {
		if sealed := began.SecretsOf(v)[name].Value; sealed != "" {
			return rc.OpenSecret(sealed)
		}
		return "", fmt.Errorf("its secret is missing: run tandem secret set %s %s", w.Of, name)
	}
	c.passedLive = func(check vmspec.ServiceCheck) bool { // the hosts report a failure only after some attempts, so they are asked again
		return !w.Counts.IsZero() && passes(began, w.Of, check) && passes(rc.Newest(), w.Of, check)
	}
	if c.sources = slices.DeleteFunc(slices.Clone(began.Alive[rc.Self()].Sources), netip.Addr.Is6); v.Spec.HasCard(nic.KindPrivate) {
		c.sources = []netip.Addr{route.IDOf(rc.Self()).Address()}
	}
	return c.run(ctx, w.source.at(j.Moment), j)
}

// try runs the trial of a verification without a cluster.
func (d *Direct) try(ctx context.Context, src source, at client.Moment, j *rewind.Job) *client.Trial {
	c := checkTrial{open: d.opener, at: at, fits: trial.fitsHere, passedLive: func(vmspec.ServiceCheck) bool { return false },
		secret: func(string) (string, error) { return "", errors.New("only the cluster has its secret") }}
	return c.run(ctx, src.at(j.Moment), j)
}

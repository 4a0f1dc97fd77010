// SPDX-License-Identifier: Apache-2.0

package evidence

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"

	"tandem/internal/cluster/lan"
	"tandem/internal/cluster/probe"
	"tandem/internal/cluster/servicecheck"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/control"
	"tandem/internal/services/netswitch"
)

// Why a check is impossible, besides the errors of lan.CheckOwner.
var (
	errNoCard   = errors.New("the guest has no network card that the hosts can reach")
	errDoubtful = errors.New("the guest has not been seen to use that address, or another VM on its switch has")
)

var errNoAddress = errors.New("the guest has no address")

// check makes one of the operator's checks.
func (ec *Collector) check(ctx context.Context, q probe.Question) (o probe.Outcome) {
	var err error
	if q.Check.Protocol == vmspec.Command {
		err = ec.runCommand(ctx, q)
	} else {
		err = servicecheck.Run(ctx, q.Check, func(ctx context.Context, network string) (net.Conn, error) { return dialGuest(ctx, network, q) })
	}
	if err == nil {
		return probe.Outcome{Answering: q.Stations}
	}
	o.Detail = probe.OneLine(err.Error())
	_, o.Refused = errors.AsType[servicecheck.Failure](err)
	for _, obstacle := range []error{errNoCard, errDoubtful, lan.ErrRouted, lan.ErrOtherMachine, lan.ErrNoWay, control.ErrCannotExec} {
		o.Impossible = o.Impossible || errors.Is(err, obstacle)
	}
	return o
}

// dialGuest connects to a check's port, if that is sure to reach the guest and no other machine.
func dialGuest(ctx context.Context, network string, q probe.Question) (net.Conn, error) {
	to := netip.AddrPortFrom(q.Stations[0].IP, q.Check.Port)
	address, onSwitch := q.Card.Switch()
	_, onTap := q.Card.Tap()
	switch {
	case !onSwitch && !onTap:
		return nil, errNoCard
	case !to.Addr().IsGlobalUnicast():
		return nil, errNoAddress
	case onSwitch && network == "udp":
		return nil, servicecheck.ErrNoUDP
	case onSwitch && q.Doubtful:
		return nil, errDoubtful
	case onSwitch:
		conn, err := netswitch.Reach(ctx, address, to)
		if err != nil { // clients come the same way
			return nil, servicecheck.Failure("the switch can't connect to the port")
		}
		return conn, nil
	}
	if err := lan.CheckOwner(ctx, to.Addr(), q.Card.MAC); err != nil {
		return nil, err
	}
	conn, err := (&net.Dialer{}).DialContext(ctx, network, to.String())
	if err != nil {
		return nil, err
	}
	if err := lan.CheckOwner(ctx, to.Addr(), q.Card.MAC); err != nil { // another machine may have taken the address meanwhile
		conn.Close()
		return nil, err
	}
	return conn, nil
}

// runCommand has the guest agent run a check's command.
func (ec *Collector) runCommand(ctx context.Context, q probe.Question) error {
	p, err := ec.table.PrimaryHere(q.VM)
	if err != nil {
		return err
	}
	switch end, err := p.Client.Exec(ctx, q.Check.Command, q.Check.Timeout); {
	case err != nil:
		return err
	case end.TimedOut:
		return servicecheck.Failure(fmt.Sprintf("the command does not end within %v", q.Check.Timeout))
	case end.Status != 0:
		return servicecheck.Failure(fmt.Sprintf("the command exits with %d", end.Status))
	}
	return nil
}

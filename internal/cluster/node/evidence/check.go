// SPDX-License-Identifier: Apache-2.0

package evidence

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"tandem/internal/cluster/lan"
	"tandem/internal/cluster/probe"
	"tandem/internal/cluster/servicecheck"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/agent"
)

// These errors make a check impossible, as do the errors of lan.CheckOwner.
var (
	errNoCard       = errors.New("the guest has no network card that the hosts can reach")
	errMayBeOtherVM = errors.New("the guest has not been seen to use that address, or another VM on its switch has")
)

// obstacles are the errors that say nothing about the guest's service. The system errors among them are faults of this host.
var obstacles = []error{errNoCard, errMayBeOtherVM, lan.ErrRouted, lan.ErrOtherMachine, lan.ErrNoWay, servicecheck.ErrNotStarted, errUnprivileged,
	syscall.EADDRINUSE, syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM, syscall.ENOBUFS, syscall.EADDRNOTAVAIL, syscall.ENETUNREACH, syscall.EPERM}

var errNoAddress = errors.New("the guest has no address")

// check makes one of the operator's checks.
func (l *realLAN) check(ctx context.Context, q probe.Question) (o probe.Outcome) {
	if name := q.Check.Secret; name != "" && q.Secret == "" {
		return probe.Outcome{Impossible: true, Detail: fmt.Sprintf("its secret is missing: run tandem secret set %s %s", q.VM, name)}
	}
	var err error
	if q.Check.Protocol == vmspec.Command {
		err = l.runCommand(ctx, q)
	} else {
		run := servicecheck.Run
		if q.Firewalled {
			run = servicecheck.RunFromLowPort
		}
		err = run(ctx, q.Check.WithSecret(q.Secret), func(ctx context.Context, network string) (net.Conn, error) {
			return l.wayTo(q.Card).dial(ctx, network, q, netip.AddrPortFrom(q.Stations[0].IP, q.Check.Port))
		})
	}
	if err == nil {
		return probe.Outcome{Answering: q.Stations}
	}
	o.Detail = probe.OneLine(err.Error())
	_, o.Refused = errors.AsType[servicecheck.Failure](err)
	o.Impossible, o.Lasting = isObstacle(err), errors.Is(err, servicecheck.ErrCertificate)
	return o
}

func isObstacle(err error) bool {
	return slices.ContainsFunc(obstacles, func(obstacle error) bool { return errors.Is(err, obstacle) })
}

// runCommand has the guest agent run a check's command.
func (l *realLAN) runCommand(ctx context.Context, q probe.Question) error {
	p, err := l.table.PrimaryHere(q.VM)
	if err != nil {
		return err
	}
	return servicecheck.RunCommand(q.Check, q.Secret, func(command, input string, limit time.Duration) (agent.Ending, error) {
		return p.Client.Exec(ctx, command, input, limit)
	})
}

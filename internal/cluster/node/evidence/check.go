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

	"tandem/internal/cluster/lan"
	"tandem/internal/cluster/probe"
	"tandem/internal/cluster/servicecheck"
	"tandem/internal/cluster/vmspec"
)

// These errors make a check impossible, as do the errors of lan.CheckOwner.
var (
	errNoCard       = errors.New("the guest has no network card that the hosts can reach")
	errNotStarted   = errors.New("the guest's shell can't start the command")
	errMayBeOtherVM = errors.New("the guest has not been seen to use that address, or another VM on its switch has")
)

// obstacles are the errors that say nothing about the guest's service. The system errors among them are faults of this host.
var obstacles = []error{errNoCard, errMayBeOtherVM, lan.ErrRouted, lan.ErrOtherMachine, lan.ErrNoWay, errNotStarted, errUnprivileged,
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
	command, input := q.Check.Command, ""
	if q.Secret != "" { // the agent logs a command's arguments, and all users of the guest can see them
		command, input = "IFS= read -r SECRET || exit 126; export SECRET; "+command, q.Secret+"\n"
	}
	switch end, err := p.Client.Exec(ctx, command, input, q.Check.Timeout); {
	case err != nil:
		return err
	case end.TimedOut:
		return servicecheck.Failure(fmt.Sprintf("the command does not end within %v", q.Check.Timeout))
	case end.Status == 126, end.Status == 127: // not executable, or not found
		return fmt.Errorf("%w, and exits with %d", errNotStarted, end.Status)
	case end.Status != 0:
		return servicecheck.Failure(fmt.Sprintf("the command exits with %d", end.Status))
	}
	return nil
}

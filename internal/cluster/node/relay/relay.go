// SPDX-License-Identifier: Apache-2.0

// Package relay takes commands, orders, consoles and screens to a VM's primary, on whichever host that runs.
package relay

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"time"

	"tandem/client"
	"tandem/internal/base/deadpeer"
	"tandem/internal/cluster"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/status"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
)

// Any daemon takes a request about a running VM, and passes it on to the primary's host. That host never passes it on again.

// Relay takes requests about a running VM to its primary.
type Relay struct {
	local    *local.Host
	records  *records.Records
	peers    *peers.Peers
	table    *processes.Table
	reporter *status.Reporter
}

// NewRelay connects a Relay to the parts that it uses.
func NewRelay(lh *local.Host, rc *records.Records, ps *peers.Peers, table *processes.Table, reporter *status.Reporter) *Relay {
	return &Relay{local: lh, records: rc, peers: ps, table: table, reporter: reporter}
}

// Command is what an operator asks of a running VM, by its name in URLs and in events.
type Command string

// The commands.
const (
	Shutdown     Command = records.CauseShutdown
	PowerOff     Command = records.CausePowerOff
	Reset        Command = records.CauseReset
	TestFailover Command = records.CauseTestFailover
)

var commands = map[Command]func(c *control.Client) error{
	Shutdown:     (*control.Client).Shutdown,
	PowerOff:     (*control.Client).PowerOff,
	Reset:        (*control.Client).Reset,
	TestFailover: (*control.Client).TestFailover,
}

// Place is where a request about a running VM goes.
type Place struct {
	here bool
	Peer client.Node
}

// Find looks for the host of a VM's primary.
func (rl *Relay) Find(ctx context.Context, vm string) (p Place, s *registry.Snapshot, c *etcd.Client, err error) {
	var in cluster.Instance
	var v registry.VM
	for end := time.Now().Add(local.FindTime); ; {
		if c, s, v, err = rl.records.LoadVM(ctx, vm); err != nil {
			return p, s, c, err
		}
		in = observe.InstanceOf(s, v)
		failsOver := in.Primary.State == cluster.Dead && in.Count(cluster.Protected) > 0
		isComing := in.Primary.State == cluster.Starting || failsOver
		if !isComing || time.Now().After(end) || ctx.Err() != nil {
			break
		}
		rl.records.AwaitChange(ctx, s)
	}
	if in.Primary.State != cluster.Running {
		return p, s, c, api.Refuse("%s is not running: start it, or wait until it has started; tandem info %s shows its state", vm, vm)
	}
	p.here = in.Primary.Host == rl.records.Self()
	var known bool
	p.Peer, known = s.Node(in.Primary.Host)
	if !known || p.Peer.Join == "" {
		return p, s, c, api.Fail(http.StatusServiceUnavailable, fmt.Errorf("%s runs on %s, which is unknown to the cluster", vm, in.Primary.Host))
	}
	return p, s, c, nil
}

// AskCommand carries out an operator's command at the primary, wherever that runs, and records an event.
func (rl *Relay) AskCommand(ctx context.Context, vm string, command Command) error {
	p, s, c, err := rl.Find(ctx, vm)
	alone := command != TestFailover && rl.reporter.AloneWith(vm, err)
	if err != nil && !alone {
		return err
	}
	if command == Reset {
		if err := api.Gate(ctx, lossOfReset(s, vm, alone)...); err != nil {
			return err
		}
	}
	if alone {
		return rl.CommandHere(vm, command)
	}
	switch command {
	case TestFailover:
		return rl.testFailover(ctx, c, s, p, vm)
	case Shutdown:
		err = rl.records.DropPendingStart(ctx, vm)
	}
	if err == nil {
		err = rl.commandAt(ctx, p, vm, command)
	}
	if err == nil {
		rl.records.RecordRequestFor(ctx, c, vm, client.Event{Epoch: s.Claims[vm].Epoch, Cause: string(command), Text: string(command)})
	}
	return err
}

// lossOfReset assumes the worst of a VM whose records can't be read.
func lossOfReset(s *registry.Snapshot, vm string, alone bool) []string {
	if alone {
		return []string{observe.UnflushedFiles(vm)}
	}
	v, _ := s.VM(vm)
	return observe.LossOfPowerCut(s, v)
}

// testFailover records the request before it kills the primary, so that records.MarkPlanned finds it.
func (rl *Relay) testFailover(ctx context.Context, c *etcd.Client, s *registry.Snapshot, p Place, vm string) error {
	epoch, err := rl.reporter.CheckTestFailover(ctx, s, vm)
	if err != nil {
		return err
	}
	rl.records.RecordRequestFor(ctx, c, vm, client.Event{Epoch: epoch, Cause: records.CauseTestFailover, Text: string(TestFailover)})
	ctx = context.WithoutCancel(ctx) // a client that leaves must not make it uncertain whether the test has happened
	if err = rl.commandAt(ctx, p, vm, TestFailover); err != nil {
		rl.records.RecordEvent(ctx, c, vm, client.Event{Kind: "trouble", Epoch: epoch, Cause: records.CauseNotTested, Text: "the failover was not tested: " + err.Error()})
	}
	return err
}

// Command carries out a command of the daemon itself at a VM's primary. It needs no etcd if the primary is on this host.
func (rl *Relay) Command(ctx context.Context, vm string, command Command) error {
	if _, err := rl.table.PrimaryHere(vm); err == nil {
		return rl.CommandHere(vm, command)
	}
	p, _, _, err := rl.Find(ctx, vm)
	if err != nil {
		return err
	}
	return rl.commandAt(ctx, p, vm, command)
}

func (rl *Relay) commandAt(ctx context.Context, p Place, vm string, command Command) error {
	if p.here {
		return rl.CommandHere(vm, command)
	}
	return rl.peers.AskPeer(ctx, p.Peer, time.Minute, "POST", "vms/"+url.PathEscape(vm)+"/"+string(command), nil, nil)
}

// CommandHere carries out a command at a primary on this host.
func (rl *Relay) CommandHere(vm string, command Command) error {
	do := commands[command]
	if do == nil {
		return api.NotFound("command", string(command))
	}
	p, err := rl.table.PrimaryHere(vm)
	if err != nil {
		return err
	}
	if command == Shutdown || command == PowerOff {
		rl.table.ExpectPowerOff(p)
	}
	if err := do(p.Client); err != nil {
		return api.Fail(http.StatusConflict, err)
	}
	return nil
}

// Opener opens a stream of a VM's primary.
type Opener func(ctx context.Context, vm string, query url.Values) (net.Conn, error)

// Console opens the console of a VM.
func (rl *Relay) Console(ctx context.Context, vm string, query url.Values) (net.Conn, error) {
	return rl.openStream(ctx, vm, "console", query, rl.table.ConsoleHere, watchedSilence)
}

// A server that loses its power closes no connection, so a stream from it ends after a silence. That also bounds how long the guest
// may leave input unread, which an agent with a large file does.
const (
	watchedSilence = 3 * time.Second
	pipedSilence   = 10 * time.Minute
)

// openStream opens the console or the screen of a VM, on whichever host its primary runs.
// The records lag behind a failover or a move, so it looks again if the primary has just left.
func (rl *Relay) openStream(ctx context.Context, vm, stream string, query url.Values, here Opener, silence time.Duration) (net.Conn, error) {
	for end := time.Now().Add(local.FindTime); ; time.Sleep(local.Tick) {
		var conn net.Conn
		p, _, _, err := rl.Find(ctx, vm)
		switch {
		case rl.reporter.AloneWith(vm, err):
			return here(ctx, vm, query)
		case err != nil:
			return nil, err
		case p.here:
			conn, err = here(ctx, vm, query)
		default:
			if conn, err = rl.peers.DialPeer(ctx, p.Peer); err == nil {
				deadpeer.Limit(conn, silence)
				conn, err = client.Upgrade(conn, peers.PeerPath+"vms/"+url.PathEscape(vm)+"/"+stream+"?"+query.Encode())
			}
		}
		if !isTransient(err) || time.Now().After(end) || ctx.Err() != nil {
			return conn, err
		}
	}
}

// isTransient reports whether another try at opening a stream may succeed. A refusal of the request itself is final.
func isTransient(err error) bool {
	if f, ok := errors.AsType[client.Failure](err); ok {
		return f.Code == http.StatusServiceUnavailable
	}
	if e, ok := errors.AsType[client.UpgradeError](err); ok {
		return e.Status == http.StatusServiceUnavailable
	}
	return err != nil
}

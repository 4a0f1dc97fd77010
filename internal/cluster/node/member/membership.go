// SPDX-License-Identifier: Apache-2.0

// Package member makes this host a member of its cluster, and keeps it one. It joins the cluster, manages the certificates, and
// runs this host's member of the embedded etcd.
// Package forkcontroller decides which history that member is started in.
//
// # Why is a metered witness a setting?
//
// Most of its traffic is probes of its links, and etcd's heartbeats. As etcd's leader, it also takes part in every
// read. A leader on a server with rarer heartbeats removes most of that, but then a failover can have to wait for an
// election.
//
// # Why do four hosts have three voters, and two hosts one?
//
// Four voters tolerate one failure, as three do. Three voters and a spare are back at full strength a minute after one
// is lost, which is longer than a small host's reboot and shorter than a repair. The spare is an etcd learner, so it
// has the data already. It is promoted before the dead voter is removed, and a silent member is removed only when it
// endangers the quorum. Two voters tolerate no failure, and losing one blocks every join. So two hosts both vote only
// once they have a tie-breaker and a VM with fault tolerance. Each then has every claim, and neither can start a VM
// without the other.
//
// # Why does etcd's leader change when a daemon starts?
//
// A leader remembers how much of the log each member has, and a member that has less panics at the first heartbeat. A
// machine cannot tell that it was restored from a backup, so it always asks for a handover first: a new leader asks
// each member how much it has. If a start fails all the same, the next one replaces the member with an empty one.
package member

import (
	"context"
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"tandem/client"
	"tandem/internal/cluster/controller"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/disks"
	"tandem/internal/cluster/node/health"
	"tandem/internal/cluster/node/keyring"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/peerquery"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/node/records"
)

// Member is this host's part in its cluster: it joins, runs the host's member of etcd, and connects to etcd.
type Member struct {
	Connected controller.Signal // there is a new connection to etcd
	Caller    *peerquery.Caller

	local    *local.Host
	records  *records.Records
	peers    *peers.Peers
	keys     *Keys
	admitter *Admitter
	rotation *Rotation
	table    *processes.Table
	health   *health.Monitor
	keyring  *keyring.Keyring
	storage  *disks.Storage
	onEvent  func(string, client.Event)

	life     context.Context // ends with Close
	end      context.CancelFunc
	own      ownMember
	election atomic.Int64 // the longer election timeout as a time.Duration, or 0; see mustRestartForSlowVoter
	room     atomic.Int32 // a local.Room
	metered  atomic.Bool  // the setting with which the member was started
	session  atomic.Pointer[session]
	dumper   dumper
	trusted  string // see session.trusts; only the goroutine that connects uses it

	mu       sync.Mutex
	server   etcd.Embedded
	becoming bool               // this host is founding or joining a cluster
	stopFunc context.CancelFunc // ends the watches of the current connection
	stopPort context.CancelFunc // closes the port for other machines, which stays open between two connections
}

// Parts are the parts of the daemon that a Member uses.
type Parts struct {
	Local    *local.Host
	Records  *records.Records
	Peers    *peers.Peers
	Keys     *Keys
	Admitter *Admitter
	Rotation *Rotation
	Table    *processes.Table
	Health   *health.Monitor
	Keyring  *keyring.Keyring
	Storage  *disks.Storage
	OnEvent  func(vm string, e client.Event)
}

// NewMember connects a Member to the parts that it uses.
func NewMember(p Parts) *Member {
	life, end := context.WithCancel(context.Background())
	mb := &Member{life: life, end: end, local: p.Local, records: p.Records, peers: p.Peers, keys: p.Keys, admitter: p.Admitter, rotation: p.Rotation, table: p.Table, health: p.Health,
		keyring: p.Keyring, onEvent: p.OnEvent, storage: p.Storage}
	mb.Caller = peerquery.New(p.Local, p.Records, p.Keyring, mb.PeerState)
	return mb
}

// IsBecoming reports whether this host is founding or joining a cluster.
func (mb *Member) IsBecoming() bool {
	mb.mu.Lock()
	defer mb.mu.Unlock()
	return mb.becoming
}

// openPort lets other machines reach this server from now on, with or without etcd.
func (mb *Member) openPort(set *local.Settings) {
	mb.mu.Lock()
	defer mb.mu.Unlock()
	if mb.stopPort == nil && !set.Witness {
		var open context.Context
		open, mb.stopPort = context.WithCancel(mb.life)
		mb.admitter.ServeJoins(open, set.JoinAddr(), mb.ServeMachines)
	}
}

// embedded returns this host's member of etcd, or nil.
func (mb *Member) embedded() etcd.Embedded {
	mb.mu.Lock()
	defer mb.mu.Unlock()
	return mb.server
}

// KnownMembers returns the members of etcd that this host's own member knows of. It needs no quorum.
func (mb *Member) KnownMembers() []etcd.Member { return mb.own.members() }

// Client returns the connection for the controllers, which is nil while there is none or this host is still joining.
func (mb *Member) Client() *etcd.Client {
	mb.mu.Lock()
	defer mb.mu.Unlock()
	if mb.becoming {
		return nil
	}
	return mb.records.Client()
}

// Supervise disconnects from the cluster if this host's member has to be restarted, and reports whether it has done so.
func (mb *Member) Supervise() (left bool, err error) {
	mb.mu.Lock()
	server, etcdClient, becoming := mb.server, mb.records.Client(), mb.becoming
	mb.mu.Unlock()
	select {
	case <-mb.rotation.reconnect:
		if etcdClient != nil && !becoming {
			mb.local.Log.Info("reconnecting to the cluster, trusting only the new CA")
			mb.Disconnect()
			return true, nil
		}
	default:
	}
	canRestart := server != nil && !becoming
	if canRestart && (local.Room(mb.room.Load()) == local.NoRoom || mb.mustRestartForSlowVoter(server) || mb.mustRestartForMetering(time.Now())) {
		mb.Disconnect()
		return true, nil
	}
	if server != nil {
		err = server.Failed()
	}
	if errors.Is(err, etcd.ErrOut) {
		mb.local.Log.Warn("the embedded etcd has stopped, and is being restarted")
		mb.Disconnect()
		return true, nil
	}
	return false, err
}

// connect starts this host's member of etcd, and connects to the cluster.
func (mb *Member) connect(ctx context.Context, set *local.Settings, guide Guide) error {
	var server etcd.Embedded
	readded := false // this host's member had been removed, and was added again
	if err := mb.keys.finishSaving(set); err != nil {
		return err
	}
	if !mb.IsBecoming() {
		mb.openPort(set)
	}
	var told bool
	var err error
	if !guide.IsOrdered() { // otherwise the other machines are known to be off, and asking them would only prolong the outage
		if told, err = mb.keys.catchUp(ctx, set); err != nil {
			mb.local.Log.Warn("certificates", "err", err)
		}
	}
	mb.noteTrusted()
	if set.Embedded && !set.NoMember {
		end := mb.keys.meanwhile(ctx, set, told)
		server, readded, err = mb.startMember(ctx, set, guide)
		end()
		if err != nil {
			return err
		}
	}
	cfg := set.EtcdConfig(mb.local.State)
	etcdClient, err := mb.local.System.Etcd().Dial(cfg)
	if err == nil {
		err = set.Share(mb.local.State)
	}
	if err != nil {
		if server != nil {
			server.Close()
		}
		return err
	}
	watch, stop := context.WithCancel(mb.life)
	mb.mu.Lock()
	mb.server, mb.stopFunc = server, stop
	mb.records.SetSettings(set)
	mb.records.Connect(etcdClient)
	mb.mu.Unlock()
	if mb.life.Err() != nil { // Close may have come too early to find this connection
		mb.Disconnect()
		return local.ErrStopping
	}
	mb.session.Store(mb.newSession(watch, etcdClient, set, mb.trusted))
	mb.Connected.Raise()
	mb.local.Go(func() { mb.records.Watch(watch, etcdClient) })
	mb.local.Go(func() { etcdClient.WatchEvents(watch, mb.onEvent) })
	mb.openPort(set)
	if readded { // it has a new ID
		return mb.registerAgain(watch)
	}
	return nil
}

// noteTrusted notes which CAs this host's member is about to read as it starts.
func (mb *Member) noteTrusted() {
	ca, _ := os.ReadFile(mb.local.PKI("ca.pem")) // without it, nothing starts
	mb.trusted = records.Digest(ca)
}

// registerAgain records the new ID of this host's member, and retries for as long as the connection lasts. It also retries while
// this host suspects a rollback of etcd, because the next peer query then replaces the connection.
func (mb *Member) registerAgain(connection context.Context) error {
	isTransient := func(err error) bool { return records.Silent(err) || errors.Is(err, etcd.ErrForgot) }
	if err := local.RetryWhile(connection, isTransient, func() error { return mb.register(connection) }); connection.Err() == nil {
		return err
	}
	return nil
}

// Close disconnects permanently. It also ends a connection or a join that is still being made.
func (mb *Member) Close() {
	mb.end()
	mb.Disconnect()
}

// Disconnect closes the connection to etcd, and stops this host's member.
func (mb *Member) Disconnect() {
	mb.mu.Lock()
	defer mb.mu.Unlock()
	if mb.stopFunc == nil {
		return
	}
	mb.stopFunc()
	mb.records.Disconnect()
	if mb.server != nil {
		mb.server.Close()
	}
	mb.server, mb.stopFunc = nil, nil
}

// SaveProgress writes down etcd's revision and addresses, so that a rollback is noticed and the next start finds etcd.
func (mb *Member) SaveProgress(_ context.Context, c *etcd.Client) error {
	if mb.records.Trouble() != nil {
		mb.addKnownVoters(c)
		return nil
	}
	remember := c.Remember
	if mb.local.Witness {
		remember = c.RememberSparingly
	}
	mb.useVoters(c, mb.records.Members(), nil)
	return remember()
}

// addKnownVoters lets the client use the voters that this host's own member knows. A daemon that has just joined may otherwise
// know only voters that are lost.
func (mb *Member) addKnownVoters(c *etcd.Client) {
	known := mb.records.Settings().EtcdURLs()
	members := mb.own.members()
	if len(withClientURLs(known, records.Voters(members))) > len(known) {
		mb.useVoters(c, members, known)
	}
}

// useVoters makes this host send its requests to the given URLs, and to the voters among the given members.
func (mb *Member) useVoters(c *etcd.Client, members []etcd.Member, urls []string) {
	urls = withClientURLs(urls, records.Voters(members))
	if len(urls) > 0 && mb.records.Settings().Learn(urls) {
		cfg := mb.records.Settings().EtcdConfig(mb.local.State)
		c.SetEndpoints(cfg.Endpoints)
		err := errors.Join(mb.records.Settings().Save(mb.local.State), mb.keys.shareWithReplicas(mb.records.Settings()))
		if err != nil {
			mb.local.Log.Warn("could not save etcd's addresses", "err", err)
		}
	}
}

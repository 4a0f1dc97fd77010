// SPDX-License-Identifier: Apache-2.0

package member

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"tandem/internal/base/atomicfile"
	"tandem/internal/base/certs"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/keyring"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/rollcall"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/split"
)

// This file carries out the steps of package split, while this host's member of etcd is stopped.
//
// The rule: a machine that gives way to a later history first saves its own records as a cluster backup, then discards its log,
// and only then takes on the later history. No record is lost, because the backup is on the drive before the log goes. No crash
// revives the old history, because a machine without a log can only wait for the others, and its next roll call repeats the step.
// The VMs' disks are not touched here. This assumes that the drive keeps what was flushed to it.

// ErrOtherCluster says that this host has become a machine of another cluster, so the daemon has to restart.
var ErrOtherCluster = errors.New("this host has moved to the cluster that was recovered from its own")

// decideStopped makes a roll call between two starts of the member.
func (mb *Member) decideStopped(ctx context.Context) split.Decision {
	self, removed := mb.standing(), mb.keyring.State().Out
	servers := slices.DeleteFunc(mb.caller.Servers(self.History), func(s rollcall.Server) bool { return s.Removed || s.Older && removed })
	reports := mb.caller.Ask(ctx, self, servers)
	d := split.Decide(self, reports)
	if d.Step == split.Continue {
		d = mb.recheck(ctx, d, reports, servers)
	}
	if removed && !slices.ContainsFunc(reports, func(r split.Report) bool { return r.Relation == split.Known && !r.Witness }) {
		d.Step = split.Leave
	}
	mb.publish(d, reports)
	mb.endCopies(d)
	return d
}

// carryOut carries out any step except split.Continue.
func (mb *Member) carryOut(ctx context.Context, set *local.Settings, d split.Decision) error {
	if err := mb.setRemoved(d.Step == split.Leave); err != nil {
		return err
	}
	switch d.Step {
	case split.GiveWay, split.RolledBack:
		return mb.giveWay(ctx, set, d.To)
	case split.Recertify:
		c, err := mb.askCertificate(ctx, set, d.To)
		if err != nil {
			return err
		}
		return mb.takeCertificate(set, c)
	case split.Follow:
		set.Learn(votersOf(d.To))
		return set.Save(mb.local.State)
	}
	return nil
}

// setRemoved notes whether this machine was removed from its cluster. The note survives a reboot, so that a removed machine never
// reports the cluster as down.
func (mb *Member) setRemoved(removed bool) error {
	if removed && !errors.Is(mb.records.Obstacle(), records.ErrRemoved) {
		mb.local.Log.Warn("this host can't take part in its cluster", "err", records.ErrRemoved)
	}
	mb.records.SetObstacle(nil)
	if removed {
		mb.records.SetObstacle(records.ErrRemoved)
	}
	return mb.keyring.Change(func(s *keyring.State) { s.Out = removed })
}

func votersOf(s split.Standing) (urls []string) {
	for _, seat := range s.Voters() {
		if seat.URL != "" {
			urls = append(urls, seat.URL)
		}
	}
	return urls
}

// giveWay gives up this machine's history, and prepares the machine to join the later history of the server to.
func (mb *Member) giveWay(ctx context.Context, set *local.Settings, to split.Standing) error {
	mb.local.Log.Warn("the cluster has gone on without this host, so it discards its records and rejoins", "host", to.Name)
	c, err := mb.askCertificate(ctx, set, to)
	if err != nil {
		return err
	}
	if err := mb.saveBackup(to); err != nil {
		return err
	}
	if err := errors.Join(mb.discardLog(), os.RemoveAll(mb.path(local.GuardFile))); err != nil {
		return err
	}
	if err := mb.takeCertificate(set, c); err != nil {
		return err
	}
	set.Learn(votersOf(to))
	set.Joins = true
	moves, next := to.History.Cluster != set.Cluster, set
	if moves { // make a copy, because other goroutines read the current settings
		if next, err = mb.settingsFor(set, to.History.Cluster); err != nil {
			return err
		}
	}
	if err := errors.Join(next.Save(mb.local.State), mb.keyring.Change(func(s *keyring.State) { s.History, s.Seats = to.History, to.Seats })); err != nil {
		return err
	}
	if moves {
		return ErrOtherCluster
	}
	return nil
}

// settingsFor returns the settings for another cluster, and removes the files that belong to the current cluster.
func (mb *Member) settingsFor(set *local.Settings, cluster string) (*local.Settings, error) {
	next, err := local.LoadSettings(mb.local.State)
	if err != nil {
		return nil, err
	}
	next.Cluster, next.URLs, next.Joins, next.Joining = cluster, set.EtcdURLs(), true, true
	return next, errors.Join(os.RemoveAll(mb.path(local.DependentsFile)), os.RemoveAll(mb.path(local.PeersFile)), os.RemoveAll(mb.path(local.OwnLedgerFile)))
}

// discardLog atomically removes the data directory of this host's member.
func (mb *Member) discardLog() error {
	dir := mb.path(local.EtcdDir)
	if err := os.RemoveAll(dir + ".old"); err != nil {
		return err
	}
	if err := os.Rename(dir, dir+".old"); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return errors.Join(atomicfile.SyncDir(mb.local.State), os.RemoveAll(dir+".old"), mb.keyring.Change(func(s *keyring.State) { s.Member = 0 }))
}

// rejoinFile names the cluster backup that a server leaves in its state directory when it gives way. An earlier backup is
// renamed, with its time in its name.
const rejoinFile = "before-rejoin"

// saveBackup keeps what only this host has recorded, such as the VMs that were created while it was alone.
func (mb *Member) saveBackup(later split.Standing) error {
	d := mb.loadDump()
	if d == nil || !etcd.Begun(mb.path(local.EtcdDir)) {
		return nil
	}
	b, err := mb.BackupOf(d)
	if err != nil {
		return err
	}
	path := mb.path(rejoinFile + ".json")
	if old, err := os.Stat(path); err == nil {
		if err := os.Rename(path, mb.path(rejoinFile+old.ModTime().UTC().Format("-20060102-150405.000000000")+".json")); err != nil {
			return err
		}
	}
	text, _ := json.MarshalIndent(b, "", "  ") // it has nothing that could fail
	if err := atomicfile.Write(path, 0o600, text); err != nil {
		return fmt.Errorf("this host can't rejoin before it has saved its records: %w", err)
	}
	var only []string
	for _, v := range b.VMs {
		if !later.Has(split.VM{Name: v.Name, Made: v.Made}) {
			only = append(only, v.Name)
		}
	}
	news := fmt.Sprintf("%s has rejoined, because %s had gone on without it. Its own records are saved in %s", mb.records.Self(), later.Name, path)
	if len(only) > 0 {
		news += fmt.Sprintf(". Only they have %s: run 'tandem cluster recover --from %s' there", strings.Join(only, ", "), path)
	}
	return mb.keyring.Change(func(s *keyring.State) { s.News = news })
}

// certificateRoute is below keyring.Path.
const certificateRoute = "certificate"

// issued is the answer at certificateRoute.
type issued struct {
	admission
	Round int `json:"round"`

	key []byte
}

// askCertificate gets a certificate from another server's CA. It returns nil if that server's release has no such route. Both
// hosts then have the same CA.
func (mb *Member) askCertificate(ctx context.Context, set *local.Settings, from split.Standing) (c *issued, err error) {
	servers := mb.caller.Servers(mb.history())
	at := slices.IndexFunc(servers, func(s rollcall.Server) bool { return s.Name == from.Name && !s.Removed && !s.Stranger })
	if at < 0 {
		return nil, fmt.Errorf("%s is no longer a server of this cluster", from.Name)
	}
	if servers[at].Older {
		return nil, nil
	}
	request, key, err := certs.Request(set.Name)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, peers.PeerTime)
	defer cancel()
	c = &issued{key: key}
	if err := mb.keyring.Post(ctx, servers[at].Machine.Machine, certificateRoute, Renewal{request}, c); err != nil {
		return nil, fmt.Errorf("get a certificate from %s: %w", from.Name, err)
	}
	_, err = tls.X509KeyPair(c.Cert, key)
	return c, err
}

func (mb *Member) takeCertificate(set *local.Settings, c *issued) error {
	if c == nil {
		return nil
	}
	mb.keys.renewing.Lock()
	defer mb.keys.renewing.Unlock()
	if err := mb.keys.save(set, admission{Cert: c.Cert, CA: c.CA, CAKey: c.CAKey, SealKeys: c.SealKeys}, c.key); err != nil {
		return err
	}
	mb.local.Log.Info("this host has a new certificate")
	return errors.Join(mb.keys.shareWithReplicas(set), mb.keyring.Change(func(s *keyring.State) { s.CA, s.Round = fingerprint(c.CA), c.Round }))
}

// ServeMachines adds the routes that need only a machine's key.
func (mb *Member) ServeMachines(mux *http.ServeMux) {
	mux.HandleFunc("POST "+keyring.Path+rollcall.Route, api.Answer(mb.caller.Answer))
	mux.HandleFunc("POST "+keyring.Path+certificateRoute, api.Answer(mb.issueTo))
}

// issueTo issues a certificate from this server's CA to the machine that asks. It needs no quorum.
func (mb *Member) issueTo(r *http.Request) (any, error) {
	m, err := mb.caller.Admitted(r)
	if err != nil {
		return nil, err
	}
	var q Renewal
	if err := json.NewDecoder(r.Body).Decode(&q); err != nil {
		return nil, api.Fail(http.StatusBadRequest, err)
	}
	t, err := mb.ownTrust()
	if err != nil {
		return nil, err
	}
	a, err := mb.keys.issue(t, q.Request, m.Name, m.Address, m.Witness)
	if err == nil {
		mb.local.Log.Info("a machine that was away gets a certificate", "machine", m.Name, "from", r.RemoteAddr)
	}
	return issued{admission: a, Round: t.Round}, err
}

// ownTrust returns the CAs in this host's files.
func (mb *Member) ownTrust() (registry.Trust, error) {
	is, err := mb.peers.Identity()
	if err != nil {
		return registry.Trust{}, err
	}
	return registry.Trust{Round: mb.standing().Round, CA: is.CA, Vouched: certs.Encode(is.Chain[1:]...), Since: time.Now().UTC()}, nil
}

// SPDX-License-Identifier: Apache-2.0

package forkcontroller

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"

	"tandem/internal/base/atomicfile"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/fork/splitbrain"
	"tandem/internal/cluster/node/keyring"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/member"
	"tandem/internal/cluster/node/vms"
)

func votersOf(s splitbrain.PeerState) (urls []string) {
	for _, seat := range s.Voters() {
		if seat.URL != "" {
			urls = append(urls, seat.URL)
		}
	}
	return urls
}

// join takes on the history of another server. This machine has no log any more.
func (ct *Controller) join(set *local.Settings, to splitbrain.PeerState) (err error) {
	set.Learn(votersOf(to))
	set.Joins = true
	moves, next := to.History.Cluster != set.Cluster, set
	if moves { // make a copy, because other goroutines read the current settings
		if next, err = ct.settingsFor(set, to.History.Cluster); err != nil {
			return err
		}
	}
	if err := errors.Join(next.Save(ct.Local.State), ct.Keyring.Change(func(s *keyring.State) { s.History, s.Seats = to.History, to.Seats })); err != nil {
		return err
	}
	if moves {
		return member.ErrOtherCluster
	}
	return nil
}

// settingsFor returns the settings for another cluster, and removes the files that belong to the current cluster.
func (ct *Controller) settingsFor(set *local.Settings, cluster string) (*local.Settings, error) {
	next, err := local.LoadSettings(ct.Local.State)
	if err != nil {
		return nil, err
	}
	next.Cluster, next.URLs, next.Joins, next.Joining = cluster, set.EtcdURLs(), true, true
	return next, errors.Join(os.RemoveAll(ct.path(local.DependentsFile)), os.RemoveAll(ct.path(local.PeersFile)), os.RemoveAll(ct.path(local.OwnLedgerFile)))
}

// rejoinFile names the cluster backup that a server leaves in its state directory when it gives way. An earlier backup is
// renamed, with its time in its name.
const rejoinFile = "before-rejoin"

// saveBackup keeps what only this host has recorded, such as the VMs that were created while it was alone.
func (ct *Controller) saveBackup(later splitbrain.PeerState) error {
	d := ct.Member.Dump()
	if d == nil || !etcd.Begun(ct.path(local.EtcdDir)) {
		return nil
	}
	b, err := vms.BackupOf(d)
	if err != nil {
		return err
	}
	path := ct.path(rejoinFile + ".json")
	if old, err := os.Stat(path); err == nil {
		if err := os.Rename(path, ct.path(rejoinFile+old.ModTime().UTC().Format("-20060102-150405.000000000")+".json")); err != nil {
			return err
		}
	}
	text, _ := json.MarshalIndent(b, "", "  ") // it has nothing that could fail
	if err := atomicfile.Write(path, 0o600, text); err != nil {
		return fmt.Errorf("this host can't rejoin before it has saved its records: %w", err)
	}
	var only []string
	for _, v := range b.VMs {
		if !later.Has(splitbrain.VM{Name: v.Name, Made: v.Made}) {
			only = append(only, v.Name)
		}
	}
	news := fmt.Sprintf("%s has rejoined, because %s had gone on without it. Its own records are saved in %s", ct.Records.Self(), later.Name, path)
	if len(only) > 0 {
		news += fmt.Sprintf(". Only they have %s: run 'tandem cluster recover --from %s' there", strings.Join(only, ", "), path)
	}
	return ct.Keyring.Change(func(s *keyring.State) { s.News = news })
}

// SPDX-License-Identifier: Apache-2.0

package forkcontroller

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/fork"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/member"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/registry"
)

// endTime is how long a backup may take to end.
const endTime = 30 * time.Second

// work is what one action leaves for the next.
type work struct {
	set         *local.Settings
	certificate *member.Certificate
	own         *etcd.Client // of a member that has just become the only voter; the daemon has no connection yet
	unguarded   *etcd.Client
}

func (w *work) close() {
	for _, c := range []*etcd.Client{w.own, w.unguarded} {
		if c != nil {
			c.Close()
		}
	}
}

var errNoRecords = api.Refuse("this host has never received the cluster's records: bring another server back, or run 'tandem cluster leave --yes', " +
	"tandem cluster init and tandem cluster recover here")

func (ct *Controller) do(ctx context.Context, w *work, a fork.Action) (err error) {
	switch a.Kind {
	case fork.EndCopy, fork.EndBackup:
		return ct.end(ctx, a)
	case fork.SaveRecords:
		if err := ct.Member.SaveDump(); a.Fork != nil && err != nil {
			return err
		} else if a.Fork != nil && ct.Member.Dump() == nil {
			return errNoRecords
		}
	case fork.Distrust:
		if err := ct.Local.OnDrive(func() error { return ct.distrust(a.Keep) }); err != nil {
			return api.Refuse("this host can't continue alone, because it can't mark the disks that may be old: %v", err)
		}
	case fork.Restart:
		ct.Member.Interrupt()
	case fork.NoteRemoved:
		return ct.Member.SetRemoved(a.Removed)
	case fork.AskCertificate:
		w.certificate, err = ct.Member.AskCertificate(ctx, w.set, a.To.Name)
	case fork.SaveBackup:
		ct.Local.Log.Warn("the cluster has gone on without this host, so it discards its records and rejoins", "host", a.To.Name)
		return ct.saveBackup(*a.To)
	case fork.DiscardLog:
		if err = ct.Member.DiscardLog(); err == nil && a.To != nil {
			err = os.RemoveAll(ct.path(local.GuardFile))
		}
	case fork.TakeCertificate:
		return ct.Member.TakeCertificate(w.set, w.certificate)
	case fork.Follow:
		w.set.Learn(votersOf(*a.To))
		return w.set.Save(ct.Local.State)
	case fork.Join:
		return ct.join(w.set, *a.To)
	case fork.ForgetOthers:
		if err = ct.Member.ForgetOthers(w.set); err == nil {
			w.own, err = ct.Local.System.Etcd().Dial(w.set.EtcdConfig(ct.Local.State))
		}
	default:
		c, err := ct.clientFor(w, a)
		if err != nil {
			return err
		}
		isTransient := func(err error) bool { return records.Silent(err) || errors.Is(err, etcd.ErrChanged) }
		return local.RetryWhile(ctx, isTransient, func() error { return ct.record(ctx, c, a) })
	}
	return err
}

// clientFor returns the connection for an action in etcd.
func (ct *Controller) clientFor(w *work, a fork.Action) (c *etcd.Client, err error) {
	if c, err = ct.Records.Connected(); err == nil && a.Kind == fork.RecordForks && a.Fork.Cause == fork.ByRollback { // that one still rejects the records
		cfg := w.set.EtcdConfig(ct.Local.State)
		cfg.Guard = ""
		w.unguarded, err = ct.Local.System.Etcd().Dial(cfg)
		return w.unguarded, err
	}
	if w.own != nil {
		return w.own, nil
	}
	return c, err
}

func (ct *Controller) end(ctx context.Context, a fork.Action) error {
	p, runs := ct.Table.ReplicaOf(a.VM)
	if !runs || p.Token != a.Token {
		return nil
	}
	err := ct.Table.Kill(p)
	ct.Local.Log.Warn("ending a copy, because its VM has gone on without this host", "vm", a.VM, "err", err)
	for limit := time.Now().Add(endTime); err == nil && a.Kind == fork.EndBackup && ct.Table.HasReplica(a.VM); time.Sleep(100 * time.Millisecond) {
		if time.Now().After(limit) || ctx.Err() != nil {
			return api.Refuse("the outdated backup of %s does not end: check this server's drives, and run the command again", a.VM)
		}
	}
	return err
}

func (ct *Controller) distrust(keep []string) error {
	if err := local.CheckDriveMounted(ct.Local.State); err != nil {
		return err
	}
	entries, err := os.ReadDir(ct.path(local.DisksDir))
	for _, e := range entries {
		isKept := slices.Contains(keep, e.Name())
		if e.IsDir() && etcd.ValidName(e.Name()) && !isKept {
			err = errors.Join(err, ct.Local.DiskDir(e.Name()).Distrust())
		}
	}
	return err
}

// record carries out an action in etcd. It can be repeated.
func (ct *Controller) record(ctx context.Context, c *etcd.Client, a fork.Action) error {
	switch a.Kind {
	case fork.Fill:
		if d := ct.Member.Dump(); d != nil {
			return c.Fill(ctx, d)
		}
		return errNoRecords
	case fork.BeginHistory:
		return c.BeginGeneration(ctx, a.Fork.Above, a.Fork.Decided)
	}
	s, err := c.Load(ctx)
	if err != nil {
		return err
	}
	switch a.Kind {
	case fork.Publish:
		return ct.Member.Publish(s)
	case fork.RecordForks:
		return ct.recordForks(ctx, c, s, a.Fork)
	case fork.AdoptCA:
		return ct.Member.AdoptCA(ctx, c, s)
	case fork.MarkDead, fork.MarkDown:
		partner, _ := s.Partner(ct.Records.Self())
		for _, h := range s.Nodes {
			isDead := !h.Witness && h.Dead == "" && slices.Contains(a.Fork.Off, h.Name)
			if isDead {
				h.Dead = "confirmed at " + time.Now().UTC().Format(time.RFC3339)
			}
			if isDead || a.Kind == fork.MarkDown && h.Name == partner.Name {
				err = errors.Join(err, c.SaveDeadNode(ctx, s, h))
			}
		}
		return err
	}
	return fmt.Errorf("unknown action %d", a.Kind)
}

func (ct *Controller) recordForks(ctx context.Context, c *etcd.Client, s *registry.Snapshot, f *fork.Fork) (err error) {
	sight := ct.look()
	sight.Records = s
	var forks map[string]registry.Fork
	ct.step(func(m *fork.Machine) { forks = m.ForksOf(sight, f) })
	for _, v := range s.VMs {
		if vf, has := forks[v.Name]; has {
			err = errors.Join(err, c.AddFork(ctx, s, v, vf))
		}
	}
	return err
}

// SPDX-License-Identifier: Apache-2.0

package planner

import (
	"context"
	"net/url"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
)

// MoveGaps says whether a move would interrupt a VM's protection. It changes nothing.
func (pl *Planner) MoveGaps(ctx context.Context, name string, query url.Values) ([]client.Gap, error) {
	_, s, v, err := pl.records.LoadVM(ctx, name)
	if err != nil {
		return nil, err
	}
	q := client.MoveRequest{Role: query.Get("role"), To: query.Get("to"), From: query.Get("from")}
	if err := pl.checkMove(s, v, q); err != nil {
		return nil, err
	}
	return pl.gaps(withMove(s, v, q), func(in cluster.Instance) bool { return in.VM == v.Name })
}

// withMove returns a copy of the records in which a move is ordered.
func withMove(s *registry.Snapshot, v registry.VM, q client.MoveRequest) *registry.Snapshot {
	trial := *s
	trial.VMs = slices.Clone(s.VMs)
	trial.VMs[slices.IndexFunc(s.VMs, func(w registry.VM) bool { return w.Name == v.Name })].Move = &client.Move{Role: q.Role, To: q.To, From: q.From}
	return &trial
}

// PossibleMoves lists the moves of a VM that the cluster would accept now, and for which the host is suitable.
func (pl *Planner) PossibleMoves(ctx context.Context, name string) ([]client.MoveRequest, error) {
	_, s, v, err := pl.records.LoadVM(ctx, name)
	if err != nil {
		return nil, err
	}
	list := []client.MoveRequest{}
	for _, role := range []string{observe.RolePrimary, observe.RoleBackup} {
		for _, h := range s.Nodes {
			q := client.MoveRequest{Role: role, To: h.Name}
			if pl.checkMove(s, v, q) != nil {
				continue
			}
			d, err := cluster.Plan(pl.observe(withMove(s, v, q), time.Now(), nil))
			if err != nil {
				return nil, err
			}
			if !slices.ContainsFunc(d.VMs, func(st cluster.Status) bool { return st.VM == name && st.Hold == cluster.NoHost }) {
				list = append(list, q)
			}
		}
	}
	return list, nil
}

// EvacuationGaps lists the VMs whose protection an evacuation would interrupt. It changes nothing.
func (pl *Planner) EvacuationGaps(ctx context.Context, host string, query url.Values) ([]client.Gap, error) {
	_, s, err := pl.records.Load(ctx)
	if err != nil {
		return nil, err
	}
	at := slices.IndexFunc(s.Nodes, func(h client.Node) bool { return h.Name == host })
	if at < 0 {
		return nil, api.NotFound("node", host)
	}
	trial := *s
	trial.Nodes = slices.Clone(s.Nodes)
	switch force := query.Get("force"); force {
	case "true":
		trial.Nodes[at].Evacuation = observe.ForceEvacuate
	case "false", "":
		trial.Nodes[at].Evacuation = observe.Evacuate
	default:
		return nil, api.Refuse("force=%.20q: give true or false", force)
	}
	return pl.gaps(&trial, func(in cluster.Instance) bool { return in.Primary.Host == host || in.BackupOn(host) != cluster.NoCopy })
}

// gaps plans for a changed copy of the records, and lists the affected VMs that would lose their only backup.
func (pl *Planner) gaps(trial *registry.Snapshot, affected func(cluster.Instance) bool) ([]client.Gap, error) {
	desired, observed := pl.observe(trial, time.Now(), nil)
	desired.Policy.ClonesPerHost = cluster.MaxItems // a VM that would wait for its turn counts too
	desired.Policy.Backoff = 0
	d, err := cluster.Plan(desired, observed)
	list := []client.Gap{}
	for _, in := range observed.VMs {
		v, _ := trial.VM(in.VM)
		removes := slices.ContainsFunc(d.Actions, func(a cluster.Action) bool {
			return a.VM == in.VM && (a.Kind == cluster.SwapRoles || a.Kind == cluster.StopBackup)
		})
		losesOnlyBackup := removes && v.FT && in.Count(cluster.Protected) == 1
		if !losesOnlyBackup || !affected(in) {
			continue
		}
		list = append(list, client.Gap{VM: in.VM, Reason: "no other host can take one more copy"})
	}
	return list, err
}

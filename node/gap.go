// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"tandem/cluster"
	"tandem/registry"
)

// Gap says that a move or an evacuation would leave a protected VM without a backup.
type Gap struct {
	VM     string `json:"vm"`
	Reason string `json:"reason"`
}

// getMoveGaps says whether a move would interrupt a VM's protection. It changes nothing.
func (n *Node) getMoveGaps(r *http.Request) (any, error) {
	_, s, v, err := n.lookVM(r)
	if err != nil {
		return nil, err
	}
	query := r.URL.Query()
	q := MoveRequest{Role: query.Get("role"), To: query.Get("to"), From: query.Get("from")}
	if err := n.movable(s, v, q); err != nil {
		return nil, err
	}
	trial := *s
	trial.VMs = slices.Clone(s.VMs)
	trial.VMs[slices.IndexFunc(s.VMs, func(w registry.VM) bool { return w.Name == v.Name })].Move = &registry.Move{Role: q.Role, To: q.To, From: q.From}
	return n.gaps(&trial, func(in cluster.Instance) bool { return in.VM == v.Name })
}

// getEvacuationGaps lists the VMs whose protection an evacuation would interrupt. It changes nothing.
func (n *Node) getEvacuationGaps(r *http.Request) (any, error) {
	_, s, err := n.look(r.Context())
	if err != nil {
		return nil, err
	}
	host := r.PathValue("name")
	at := slices.IndexFunc(s.Nodes, func(h registry.Node) bool { return h.Name == host })
	if at < 0 {
		return nil, missing("node", host)
	}
	trial := *s
	trial.Nodes = slices.Clone(s.Nodes)
	switch force := r.URL.Query().Get("force"); force {
	case "true":
		trial.Nodes[at].Evacuation = forceEvacuate
	case "false", "":
		trial.Nodes[at].Evacuation = evacuate
	default:
		return nil, refuse("force=%.20q: give true or false", force)
	}
	return n.gaps(&trial, func(in cluster.Instance) bool { return in.Primary.Host == host || in.BackupOn(host) != cluster.NoCopy })
}

// gaps plans for a changed copy of the records, and lists the affected VMs that would lose their only backup.
func (n *Node) gaps(trial *registry.Snapshot, affected func(cluster.Instance) bool) ([]Gap, error) {
	desired, observed := n.observe(trial, time.Now(), nil)
	desired.Policy.ClonesPerHost = cluster.MaxItems // a VM that would wait for its turn counts too
	desired.Policy.Backoff = 0
	d, err := cluster.Plan(desired, observed)
	list := []Gap{}
	for _, in := range observed.VMs {
		v, _ := trial.VM(in.VM)
		removes := slices.ContainsFunc(d.Actions, func(a cluster.Action) bool {
			return a.VM == in.VM && (a.Kind == cluster.SwapRoles || a.Kind == cluster.StopBackup || a.Kind == cluster.MigrateBackup)
		})
		if !removes || !v.FT || !affected(in) || in.Count(cluster.Protected) != 1 {
			continue
		}
		reason := "no other host can take one more copy"
		if host := olderServer(trial); host != "" {
			reason = "the daemon on " + host + " runs a release that supports only one backup"
		} else if !in.Several {
			reason = "one of its copies runs a release that supports only one backup"
		}
		list = append(list, Gap{in.VM, reason})
	}
	return list, err
}

// MoveGaps asks whether a move would interrupt a VM's protection.
func (c *Client) MoveGaps(ctx context.Context, name string, q MoveRequest) (list []Gap, err error) {
	query := url.Values{"role": {q.Role}, "to": {q.To}, "from": {q.From}}
	return list, c.call(ctx, "GET", "/vms/"+url.PathEscape(name)+"/move-gaps?"+query.Encode(), nil, &list)
}

// EvacuationGaps asks for the VMs whose protection an evacuation would interrupt.
func (c *Client) EvacuationGaps(ctx context.Context, host string, force bool) (list []Gap, err error) {
	return list, c.call(ctx, "GET", "/nodes/"+url.PathEscape(host)+"/evacuation-gaps?force="+strconv.FormatBool(force), nil, &list)
}

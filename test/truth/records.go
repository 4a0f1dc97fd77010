// SPDX-License-Identifier: Apache-2.0

package truth

import (
	"context"
	"os"
	"slices"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/cluster/availability"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/notify"
	"tandem/internal/cluster/registry"
	"tandem/internal/core/world"
	"tandem/internal/host/site"
	"tandem/test/machines"
)

// checkEnd checks the report, if all machines are back.
func (s *simulation) checkEnd() {
	if !s.isWhole() {
		return
	}
	s.checkAudit()
	var report client.Report
	if err := s.ask(func(ctx context.Context, api *client.Client) (err error) {
		report, err = api.Report(ctx, client.ReportRequest{Days: 2})
		return err
	}); err != nil {
		s.Failf("rule 7: there is no report: %w", err)
		return
	}
	s.Logf("%s", availability.Text(report, 100))
	s.Report = report.VMs[0]
	if !s.began.IsZero() && !s.forgot {
		s.checkReport(s.Report)
	}
}

// noteMembers adds to the result what has become of the members of etcd.
func (s *simulation) noteMembers() {
	for _, m := range s.Machines[:2] {
		if _, err := os.Stat(m.Path("state", "before-rejoin.json")); err == nil {
			s.GaveWay = append(s.GaveWay, m.Name)
		}
	}
	_ = s.ask(func(ctx context.Context, api *client.Client) error { // without a quorum, nobody votes
		hosts, err := api.Nodes(ctx)
		for _, h := range hosts {
			if h.Etcd == "voter" {
				s.Voters = append(s.Voters, h.Name)
			}
		}
		return err
	})
}

// checkRecords checks rule 9 for the servers that are up.
func (s *simulation) checkRecords() {
	var records *registry.Snapshot
	if s.console().Read(func(ctx context.Context, c *etcd.Client) (err error) { records, err = c.Load(ctx); return err }) != nil {
		return
	}
	for i, m := range s.Machines[:2] {
		_, alive := records.Alive[m.Name]
		s.require(alive == s.isUp(i), "rule 9: the records are wrong about whether "+m.Name+" is up", "")
		if !alive {
			continue
		}
		c := records.Copies[vmName][m.Name]
		if len(m.Replicas) == 0 {
			s.require(!c.Alive, "rule 9: the records have a copy that "+m.Name+" lacks", "")
		} else if r := m.Replicas[0]; !describes(c, r) {
			s.Failf("rule 9: the copy on %s is %s, and the records have %+v", m.Name, r.State, c)
		}
		mark, _ := site.DiskDir(m.Path("state", local.DisksDir, vmName)).Mark()
		same := slices.EqualFunc(mark.Current, records.Storage[m.Name].VMs[vmName].Claims, func(a world.DiskClaim, b registry.Claim) bool {
			return a.Owner == b.Owner && uint64(a.Epoch) == b.Epoch
		})
		s.require(same, "rule 9: the records have another mark than the disks of "+m.Name, "")
	}
}

// describes reports whether the record of a copy is up to date.
func describes(c registry.Copy, r *machines.Replica) bool {
	sameBoot := c.Token == r.Token && c.PowerOns == r.Guest.PowerOns
	return c.Alive && sameBoot && (c.State == r.State || c.State == "")
}

// checkOwnViews checks rule 1 for what the primary's server says when it has no quorum.
func (s *simulation) checkOwnViews() {
	if !s.isServed() || !s.live.Machine.Runs() {
		return
	}
	var here []client.VMInfo
	err := s.live.Machine.Ask(func(ctx context.Context, api *client.Client) (err error) { here, err = api.Here(ctx); return err })
	listed := err == nil && len(here) == 1
	shownAsOn := listed && here[0].Power && !here[0].Off()
	s.require(shownAsOn || listed && !s.wanted, "rule 1: the server of a VM that serves calls it off", "")
}

// checkMachinesIn checks rule 4 for the machines that a message calls down.
func (s *simulation) checkMachinesIn(m notify.Message, sender int) {
	const noticeTime = 12 * time.Second
	for _, item := range m.Open {
		for i, name := range names {
			if item.Kind != notify.Outage || item.Subject != client.Subject(client.KindHost, name) && item.Subject != client.Subject(client.KindWitness, name) {
				continue
			}
			s.require(i != sender, "rule 4: a machine reports itself as down", "")
			s.require(min(time.Since(s.absent[i]), time.Since(s.absent[sender])) < noticeTime, "rule 4: a message calls "+name+" down, although it is back", "")
		}
	}
}

// checkAudit checks that both servers have the same audit trail, whichever was away, and that it reaches back to the VM's creation.
func (s *simulation) checkAudit() {
	var trails [2][]client.AuditEntry
	for i := range trails {
		err := s.Machines[i].Ask(func(ctx context.Context, api *client.Client) (err error) {
			trails[i], err = api.Audit(ctx, client.AuditQuery{Kind: client.AuditChange, Limit: 1000})
			return err
		})
		created := func(e client.AuditEntry) bool { return e.VM == vmName && strings.HasPrefix(e.Request, "POST /v1/vms ") }
		if err != nil || !slices.ContainsFunc(trails[i], created) {
			s.Failf("rule 9: the audit trail of %s lacks the VM's creation: %v", names[i], err)
		}
	}
	if !slices.Equal(trails[0], trails[1]) {
		s.Failf("rule 9: the servers' audit trails differ: %v", trails)
	}
}

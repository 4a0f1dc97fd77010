// SPDX-License-Identifier: Apache-2.0

// Package metrics exports the state of the daemon and its replicas to Prometheus.
package metrics

import (
	"cmp"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"tandem/internal/base/certs"
	"tandem/internal/cluster"
	"tandem/internal/cluster/node/health"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/report"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
)

// metric is one number of a copy on this host (design §9).
type metric struct {
	desc  *prometheus.Desc
	kind  prometheus.ValueType
	value func(control.Status) float64
}

func newMetric(name, help string, kind prometheus.ValueType, value func(control.Status) float64) metric {
	return metric{prometheus.NewDesc(name, help, []string{"vm"}, nil), kind, value}
}

// guest is what a copy tells of its guest.
func guest(s control.Status) control.Guest {
	if s.Guest == nil {
		return control.Guest{}
	}
	return *s.Guest
}

// checkpoints is the same for its checkpoints.
func checkpoints(s control.Status) control.Checkpoints {
	return *cmp.Or(s.Checkpoints, &control.Checkpoints{})
}

var metrics = []metric{
	newMetric("tandem_execution_lag_seconds", "How far the backup's execution is behind the primary's.", prometheus.GaugeValue,
		func(s control.Status) float64 { return s.LagSeconds }),
	newMetric("tandem_log_sent_bytes_total", "Bytes of the replication log sent to the backup.", prometheus.CounterValue,
		func(s control.Status) float64 { return float64(s.LogSentBytes) }),
	newMetric("tandem_output_delay_seconds", "Total time for which released outputs were held.", prometheus.CounterValue,
		func(s control.Status) float64 { return s.OutputDelay }),
	newMetric("tandem_outputs_released_total", "Packets and disk writes that the primary has released.", prometheus.CounterValue,
		func(s control.Status) float64 { return float64(s.Outputs) }),
	newMetric("tandem_failovers_total", "Times that this copy went live, also in a migration or a test.", prometheus.CounterValue,
		func(s control.Status) float64 { return float64(s.Failovers) }),
	newMetric("tandem_cpu_share", "Share of one CPU that flow control allows the guest, so that the backup keeps up.", prometheus.GaugeValue,
		func(s control.Status) float64 { return s.CPUShare }),
	newMetric("tandem_slowed_seconds_total", "Time for which flow control paused the guest, so that the backup keeps up.", prometheus.CounterValue,
		func(s control.Status) float64 { return s.Slowed }),
	newMetric("tandem_waits_total", "Times that the guest waited for the backup.", prometheus.CounterValue,
		func(s control.Status) float64 { return float64(s.Waits) }),
	newMetric("tandem_guest_cpu_seconds_total", "Host CPU time spent executing the guest.", prometheus.CounterValue,
		func(s control.Status) float64 { return guest(s).Busy }),
	newMetric("tandem_guest_disk_read_bytes_total", "Bytes that the guest read from its disks.", prometheus.CounterValue,
		func(s control.Status) float64 { return float64(guest(s).DiskRead) }),
	newMetric("tandem_guest_disk_written_bytes_total", "Bytes that the guest wrote to its disks.", prometheus.CounterValue,
		func(s control.Status) float64 { return float64(guest(s).DiskWritten) }),
	newMetric("tandem_guest_network_received_bytes_total", "Bytes of frames that the guest received.", prometheus.CounterValue,
		func(s control.Status) float64 { return float64(guest(s).Received) }),
	newMetric("tandem_guest_network_sent_bytes_total", "Bytes of frames that the guest sent.", prometheus.CounterValue,
		func(s control.Status) float64 { return float64(guest(s).Sent) }),
	newMetric("tandem_firewall_connections", "Connections that the guest has opened, and that its firewall tracks.", prometheus.GaugeValue,
		func(s control.Status) float64 { return float64(s.Firewall.Connections) }),
	newMetric("tandem_guest_crashes_total", "Kernel panics and expired watchdogs since the VM was started. A failover keeps the count.", prometheus.CounterValue,
		func(s control.Status) float64 { return float64(processes.CrashOf(s).Count) }),
	newMetric("tandem_guest_crashed", "1 if the guest has crashed and has not been reset since.", prometheus.GaugeValue,
		func(s control.Status) float64 { return *health.AsNumber(new(processes.CrashOf(s).Down != "")) }),
	newMetric("tandem_clone_pause_seconds", "How long the guest was paused when it was last copied to a new backup.", prometheus.GaugeValue,
		func(s control.Status) float64 { return s.ClonePause }),
	newMetric("tandem_checkpoints_total", "Checkpoints that the primary of a VM on KVM has taken.", prometheus.CounterValue,
		func(s control.Status) float64 { return float64(checkpoints(s).Count) }),
	newMetric("tandem_checkpoint_pause_seconds_total", "Time for which vCPUs stood still for checkpoints, or waited for the devices between them.", prometheus.CounterValue,
		func(s control.Status) float64 { return checkpoints(s).Paused }),
	newMetric("tandem_checkpoint_link_wait_seconds_total", "Time for which vCPUs stood still because the link to a backup was full.", prometheus.CounterValue,
		func(s control.Status) float64 { return checkpoints(s).Rested }),
	newMetric("tandem_checkpoint_bytes_total", "Compressed size of all checkpoints.", prometheus.CounterValue,
		func(s control.Status) float64 { return float64(checkpoints(s).Bytes) }),
	newMetric("tandem_checkpoint_pages_total", "Changed pages in all checkpoints.", prometheus.CounterValue,
		func(s control.Status) float64 { return float64(checkpoints(s).Changed) }),
}

var (
	protectedDesc     = prometheus.NewDesc("tandem_protected", "1 if the VM is protected. Only the host of its primary reports this metric.", []string{"vm"}, nil)
	wantedDesc        = prometheus.NewDesc("tandem_vm_wanted", "1 if the VM should run: it was started, and has not powered itself off.", []string{"vm"}, nil)
	ftDesc            = prometheus.NewDesc("tandem_protection_wanted", "1 if the VM should run and have a backup.", []string{"vm"}, nil)
	backupsDesc       = prometheus.NewDesc("tandem_backups_ready", "Backups that could take over. Only the host of the VM's primary reports this metric.", []string{"vm"}, nil)
	backupsWantedDesc = prometheus.NewDesc("tandem_backups_wanted", "Backups that the VM should have; 0 if it has no FT or should not run.", []string{"vm"}, nil)
	droppedDesc       = prometheus.NewDesc("tandem_guest_dropped_packets_total", "Packets to or from the guest that this copy has dropped, by reason.", []string{"vm", "reason"}, nil)
	hostDesc          = prometheus.NewDesc("tandem_host_up", "1 if the daemon of the host or witness is sending heartbeats.", []string{"host"}, nil)
	mismatchDesc      = prometheus.NewDesc("tandem_state_hash_mismatches_total", "Copies of the VM on this host that diverged from the log since the daemon started.", []string{"vm"}, nil)
	unplannedDesc     = prometheus.NewDesc("tandem_unplanned_failovers_total", "Failovers to this host since the daemon started, without migrations and tests.", []string{"vm"}, nil)
	followedDesc      = prometheus.NewDesc("tandem_cluster_followed", "1 if this host can reach etcd and trusts its data.", nil, nil)
	votersDesc        = prometheus.NewDesc("tandem_etcd_voters", "Voting members of etcd.", nil, nil)
	expiryDesc        = prometheus.NewDesc("tandem_certificate_expiry_seconds", "When a certificate expires, in Unix time: this host's, or the cluster's CA.", []string{"of"}, nil)
	heardDesc         = prometheus.NewDesc("tandem_etcd_voters_heard", "Voting members of etcd that this host can reach.", nil, nil)
)

// Collector reads a Node's newest look when it is scraped.
type Collector struct {
	records *records.Records
	health  *health.Monitor
	table   *processes.Table
	outages *report.Recorder
}

// NewCollector connects a Collector to the parts that it reads.
func NewCollector(rc *records.Records, hm *health.Monitor, table *processes.Table, outages *report.Recorder) Collector {
	return Collector{rc, hm, table, outages}
}

// Describe implements prometheus.Collector.
func (c Collector) Describe(out chan<- *prometheus.Desc) {
	for _, m := range metrics {
		out <- m.desc
	}
	for _, d := range []*prometheus.Desc{protectedDesc, wantedDesc, ftDesc, backupsDesc, backupsWantedDesc, droppedDesc, mismatchDesc, unplannedDesc, hostDesc, followedDesc, votersDesc, heardDesc, expiryDesc} {
		out <- d
	}
	for _, d := range slices.Concat(health.HealthDescs, verifyDescs, archiveDescs, monthDescs) {
		out <- d
	}
}

// Collect implements prometheus.Collector.
func (c Collector) Collect(out chan<- prometheus.Metric) {
	s, set, votes := c.records.Seen(), c.records.Settings(), c.records.Votes()
	gauge := func(d *prometheus.Desc, is bool, labels ...string) {
		v := 0.0
		if is {
			v = 1
		}
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	gauge(followedDesc, c.records.Client() != nil && s != nil && c.records.Trouble() == nil)
	c.health.CollectHealth(out)
	c.collectMonth(out)
	if v := c.health.View.Load(); v != nil {
		collectVerifications(out, v.VMs)
		collectArchives(out, v.VMs)
	}
	voters, heard := votes.Count()
	out <- prometheus.MustNewConstMetric(votersDesc, prometheus.GaugeValue, float64(voters))
	out <- prometheus.MustNewConstMetric(heardDesc, prometheus.GaugeValue, float64(heard))
	for vm, count := range c.table.Counts() {
		out <- prometheus.MustNewConstMetric(mismatchDesc, prometheus.CounterValue, float64(count.Mismatches), vm)
		out <- prometheus.MustNewConstMetric(unplannedDesc, prometheus.CounterValue, float64(count.UnplannedFailovers), vm)
	}
	for _, p := range c.table.Replicas() {
		if p.Status.State == "" {
			continue
		}
		for _, m := range metrics {
			out <- prometheus.MustNewConstMetric(m.desc, m.kind, m.value(p.Status), p.VM)
		}
		for _, d := range p.Status.Dropped {
			out <- prometheus.MustNewConstMetric(droppedDesc, prometheus.CounterValue, float64(d.Packets), p.VM, d.Reason)
		}
		if s != nil && s.Claims[p.VM].Owner == p.Token {
			gauge(protectedDesc, c.health.ProtectedHere(p.VM, p.Status), p.VM)
			in := observe.InstanceOf(s, registry.VM{Name: p.VM})
			out <- prometheus.MustNewConstMetric(backupsDesc, prometheus.GaugeValue, float64(in.Count(cluster.Protected)), p.VM)
		}
	}
	if s != nil {
		if cas, err := certs.Parse(s.Trust.CA); err == nil {
			out <- prometheus.MustNewConstMetric(expiryDesc, prometheus.GaugeValue, float64(cas[0].NotAfter.Unix()), "ca")
		}
		for _, v := range s.VMs {
			wanted := v.Power && observe.InstanceOf(s, v).Primary.State != cluster.PoweredOff
			gauge(wantedDesc, wanted, v.Name)
			gauge(ftDesc, wanted && v.FT, v.Name)
			out <- prometheus.MustNewConstMetric(backupsWantedDesc, prometheus.GaugeValue, *health.AsNumber(new(wanted && v.FT))*float64(max(v.Spec.Backups, 1)), v.Name)
		}
		for _, h := range s.Nodes {
			if set != nil && h.Name == set.Name && h.Certificate.Until != 0 {
				out <- prometheus.MustNewConstMetric(expiryDesc, prometheus.GaugeValue, float64(h.Certificate.Until), "host")
			}
			_, up := s.Alive[h.Name]
			gauge(hostDesc, up || h.Witness && votes.Present[h.Name], h.Name)
		}
	}
}

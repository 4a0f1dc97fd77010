// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"tandem/client"
	"tandem/internal/cluster/node/health"
	"tandem/internal/cluster/registry"
)

var (
	archiveLossDesc     = prometheus.NewDesc("tandem_archive_loss_seconds", "How much of a running VM's history would be lost with the cluster now, including the second or so that the report takes.", []string{"vm"}, nil)
	archiveBehindDesc   = prometheus.NewDesc("tandem_archive_behind", "1 if the VM's archive has lagged or failed for more than a minute.", []string{"vm"}, nil)
	archiveBaseDesc     = prometheus.NewDesc("tandem_archive_base_seconds", "When the newest base in the VM's archive was taken, in Unix time.", []string{"vm"}, nil)
	archiveVerifiedDesc = prometheus.NewDesc("tandem_archive_verified_seconds", "When a restore from the VM's archive was last rehearsed, in Unix time.", []string{"vm"}, nil)
	archiveUnprovenDesc = prometheus.NewDesc("tandem_archive_verify_failed", "1 if the last rehearsal of a restore has failed.", []string{"vm"}, nil)
	archiveProvenDesc   = prometheus.NewDesc("tandem_archive_proven_seconds", "When the primary's host last read back what a restore would find, in Unix time.", []string{"vm"}, nil)
	archiveRiskDesc     = prometheus.NewDesc("tandem_archive_risk", "1 if the VM's archive has a risk of this kind.", []string{"vm", "kind"}, nil)
	archiveRequestsDesc = prometheus.NewDesc("tandem_archive_requests_total", "Requests of the primary's host to the VM's archive: put, get and list.", []string{"vm", "kind"}, nil)
	archiveBytesDesc    = prometheus.NewDesc("tandem_archive_bytes_total", "Bytes of the objects that the primary's host has sent up to the VM's archive, or fetched down from it.", []string{"vm", "direction"}, nil)

	archiveDescs = []*prometheus.Desc{archiveLossDesc, archiveBehindDesc, archiveBaseDesc, archiveVerifiedDesc, archiveUnprovenDesc,
		archiveProvenDesc, archiveRiskDesc, archiveRequestsDesc, archiveBytesDesc}
)

func collectArchives(out chan<- prometheus.Metric, vms []registry.VMInfo) {
	for _, i := range vms {
		gauge := func(d *prometheus.Desc, value float64, labels ...string) {
			out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, append([]string{i.Name}, labels...)...)
		}
		a := i.Archive
		if a == nil {
			continue
		}
		gauge(archiveBehindDesc, *health.AsNumber(&a.Behind))
		for _, kind := range client.RiskKinds {
			gauge(archiveRiskDesc, *health.AsNumber(new(slices.ContainsFunc(a.Risks, func(r client.ArchiveRisk) bool { return r.Kind == kind }))), string(kind))
		}
		if !a.Proven.IsZero() {
			gauge(archiveProvenDesc, float64(a.Proven.Unix()))
			collectArchiveTraffic(out, i.Name, a.Traffic)
		}
		if !a.Saved.IsZero() {
			gauge(archiveLossDesc, max(time.Since(a.Saved).Seconds(), 0))
			gauge(archiveBaseDesc, float64(a.Base.Unix()))
		}
		if !a.Verified.IsZero() {
			gauge(archiveVerifiedDesc, float64(a.Verified.Unix()))
			gauge(archiveUnprovenDesc, *health.AsNumber(new(a.VerifyError != "")))
		}
	}
}

func collectArchiveTraffic(out chan<- prometheus.Metric, vm string, t client.ArchiveTraffic) {
	count := func(d *prometheus.Desc, label string, n uint64) {
		out <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(n), vm, label)
	}
	count(archiveRequestsDesc, "put", t.Puts)
	count(archiveRequestsDesc, "get", t.Gets)
	count(archiveRequestsDesc, "list", t.Lists)
	count(archiveBytesDesc, "up", t.Uploaded)
	count(archiveBytesDesc, "down", t.Downloaded)
}

// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"tandem/client"
	"tandem/internal/cluster/registry"
)

var (
	verifiedDesc   = prometheus.NewDesc("tandem_disk_verified_seconds", "When the last complete verification of the VM's replicated disks ended, in Unix time.", []string{"vm"}, nil)
	repairedDesc   = prometheus.NewDesc("tandem_disk_repaired_sectors", "Damaged sectors that the last complete verification repaired on a host.", []string{"vm", "host"}, nil)
	unresolvedDesc = prometheus.NewDesc("tandem_disk_unresolved_sectors", "Damaged or differing sectors that the last complete verification could not repair.", []string{"vm"}, nil)
	progressDesc   = prometheus.NewDesc("tandem_disk_verify_progress", "Fraction of the disks that the verification in progress has read.", []string{"vm"}, nil)

	verifyDescs = []*prometheus.Desc{verifiedDesc, repairedDesc, unresolvedDesc, progressDesc}
)

func collectVerifications(out chan<- prometheus.Metric, vms []registry.VMInfo) {
	for _, i := range vms {
		gauge := func(d *prometheus.Desc, value float64, labels ...string) {
			out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, append([]string{i.Name}, labels...)...)
		}
		var newest, completed *client.VerifyRun
		if v := i.Verification; v != nil {
			newest, completed = v.Newest, v.Completed
		}
		if newest != nil && newest.Running {
			gauge(progressDesc, float64(newest.Done)/float64(max(newest.Total, 1)))
		}
		if completed == nil {
			continue
		}
		gauge(verifiedDesc, float64(completed.Ended.Unix()))
		gauge(unresolvedDesc, float64(completed.Unresolved))
		for _, c := range i.DiskCopies {
			gauge(repairedDesc, float64(completed.Repaired[c.Host]), c.Host)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"tandem/client"
	"tandem/internal/cluster/availability"
	"tandem/internal/cluster/node/health"
)

var (
	monthDesc          = prometheus.NewDesc("tandem_month_seconds", "Time that the VM has spent in each state in this calendar month: served, down, off or unobserved.", []string{"vm", "state"}, nil)
	monthProtectedDesc = prometheus.NewDesc("tandem_month_protected_seconds", "Time in this calendar month in which the VM was served and protected.", []string{"vm"}, nil)
	monthOutagesDesc   = prometheus.NewDesc("tandem_month_outages", "Times that the VM was down in this calendar month.", []string{"vm"}, nil)
	monthReadDesc      = prometheus.NewDesc("tandem_month_read", "1 if this scrape could read the record of outages. Otherwise it lacks the other metrics of the month.", nil, nil)

	monthDescs = []*prometheus.Desc{monthDesc, monthProtectedDesc, monthOutagesDesc, monthReadDesc}
)

// monthTime is how long a scrape waits for the record of outages.
const monthTime = 3 * time.Second

// collectMonth exports the report of the current month, and whether it could be read.
func (c Collector) collectMonth(out chan<- prometheus.Metric) {
	r, err := c.readMonth()
	out <- prometheus.MustNewConstMetric(monthReadDesc, prometheus.GaugeValue, *health.AsNumber(new(err == nil)))
	for _, a := range r.VMs {
		for _, t := range availability.Totals(a.Seconds) {
			out <- prometheus.MustNewConstMetric(monthDesc, prometheus.GaugeValue, t.Seconds, a.VM, string(t.State))
		}
		outages, _ := availability.Count(a)
		out <- prometheus.MustNewConstMetric(monthProtectedDesc, prometheus.GaugeValue, a.Seconds.Protected, a.VM)
		out <- prometheus.MustNewConstMetric(monthOutagesDesc, prometheus.GaugeValue, float64(outages), a.VM)
	}
}

// readMonth returns a report without VMs after an error.
func (c Collector) readMonth() (client.Report, error) {
	if err := c.records.Trouble(); err != nil {
		return client.Report{}, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), monthTime)
	defer cancel()
	return c.outages.Report(ctx, nil)
}

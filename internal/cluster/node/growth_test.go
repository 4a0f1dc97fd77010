// SPDX-License-Identifier: Apache-2.0

package node

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"tandem/client"
	"tandem/internal/cluster/availability"
	"tandem/internal/cluster/controller"
	"tandem/internal/cluster/node/metrics"
	"tandem/internal/cluster/registry"
)

// createMany makes some VMs that are off, and returns their sorted names.
func (d simulated) createMany(count int) (names []string) {
	s := d.load()
	for i := range count {
		v := client.VM{Name: fmt.Sprintf("vm%04d", i), Made: time.Now(), Revision: 1, Spec: client.Spec{CPUs: 1, Memory: 64 << 20}}
		d.must(d.other.CreateVM(d.Context(), s, registry.ParseVM(v), registry.Secrets{}))
		names = append(names, v.Name)
	}
	synctest.Wait()
	return names
}

// A report reads the records of many VMs with a few requests, and gives each VM its own record.
func TestReportOfManyVMs(t *testing.T) {
	simulate(t, 0, func(*controller.Controller) {}, func(d simulated) {
		names, now := d.createMany(130), availability.MillisOf(time.Now())
		days := map[string][]availability.Day{}
		for i, name := range names {
			served := availability.Span{From: now, To: now + availability.Millis(i), State: client.StateServed}
			if i > 0 {
				days[name] = availability.Account{Spans: availability.Timeline{served}}.Days()
			}
		}
		d.must(d.other.MergeDays(d.Context(), days))
		time.Sleep(10 * time.Second)
		synctest.Wait()
		before := d.server.Requests.Load()
		r, err := d.outages.Report(d.Context(), nil)
		d.must(err)
		if requests := d.server.Requests.Load() - before; requests > 10 || len(r.VMs) != len(names) {
			d.Errorf("a report of %d VMs took %d requests", len(r.VMs), requests)
		}
		for i, a := range r.VMs {
			if a.VM != names[i] || a.Seconds.Served != float64(i)/1000 {
				d.Errorf("%s has the record of %s, with %+v", names[i], a.VM, a.Seconds)
			}
		}
	})
}

// A scrape that lacks the metrics of the month says so.
func TestMissingMonthIsReported(t *testing.T) {
	simulate(t, 0, func(*controller.Controller) {}, func(d simulated) {
		d.createMany(1)
		exporter := prometheus.NewRegistry()
		exporter.MustRegister(metrics.NewCollector(d.records, d.health, d.table, d.outages))
		for _, down := range []bool{false, true} {
			d.server.Down.Store(down)
			families, err := exporter.Gather()
			d.must(err)
			values := map[string]float64{}
			for _, f := range families {
				values[f.GetName()] = f.GetMetric()[0].GetGauge().GetValue()
			}
			read, hasRead := values["tandem_month_read"]
			if _, hasMonth := values["tandem_month_seconds"]; !hasRead || hasMonth == down || (read == 0) != down {
				d.Errorf("etcd is down: %v; the metrics are %v", down, values)
			}
		}
	})
}

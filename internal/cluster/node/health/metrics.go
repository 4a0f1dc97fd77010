// SPDX-License-Identifier: Apache-2.0

package health

import (
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"tandem/client"
	"tandem/internal/cluster/judge"
	"tandem/internal/cluster/registry"
)

var (
	witnessUpDesc   = prometheus.NewDesc("tandem_witness_up", "1 if all hosts reach the witness.", []string{"witness"}, nil)
	storeUpDesc     = prometheus.NewDesc("tandem_store_up", "1 if all hosts reach the store.", []string{"store"}, nil)
	switchUpDesc    = prometheus.NewDesc("tandem_switch_up", "1 if all hosts reach the switch.", []string{"switch"}, nil)
	linkUpDesc      = prometheus.NewDesc("tandem_link_up", "1 if the network between two machines works. Machines with one network export it only while it is down.", []string{"link"}, nil)
	bridgeUpDesc    = prometheus.NewDesc("tandem_bridge_up", "1 if the VM's bridge exists and is up on the host of one of its copies.", []string{"vm", "bridge", "host"}, nil)
	diskUpDesc      = prometheus.NewDesc("tandem_disk_up", "1 if the VM can use the disk.", []string{"vm", "slot"}, nil)
	singlePointDesc = prometheus.NewDesc("tandem_single_point_of_failure", "1 for each machine whose loss would stop the VM.", []string{"vm", "machine"}, nil)

	copyUsableDesc = prometheus.NewDesc("tandem_disk_copy_usable", "1 if the VM could run from this host's copy of its replicated disks.", []string{"vm", "host"}, nil)
	resyncLeftDesc = prometheus.NewDesc("tandem_disk_resync_remaining_bytes", "Bytes that are still to be compared or sent to resynchronize this host's copy of the VM's replicated disks. It is absent at other times.", []string{"vm", "host"}, nil)
	diskFreeDesc   = prometheus.NewDesc("tandem_host_disk_free_bytes", "Free space in the host's file system for replicated disks.", []string{"host"}, nil)
	diskSizeDesc   = prometheus.NewDesc("tandem_host_disk_size_bytes", "Size of the host's file system for replicated disks.", []string{"host"}, nil)
	storeFreeDesc  = prometheus.NewDesc("tandem_store_disk_free_bytes", "Free space in the store's fullest file system, rounded down to a thousandth of its size.", []string{"store"}, nil)
	storeSizeDesc  = prometheus.NewDesc("tandem_store_disk_size_bytes", "Size of the store's fullest file system.", []string{"store"}, nil)

	guestAnswersDesc  = prometheus.NewDesc("tandem_guest_answers", "1 if the guest answers, 0 if it does not. It is absent while that is unknown, or the VM is off.", []string{"vm"}, nil)
	failoverWorksDesc = prometheus.NewDesc("tandem_failover_works", "1 if a backup has just rehearsed all that it needs to take over, 0 if none could. It is absent while that is unknown, and without fault tolerance.", []string{"vm"}, nil)
	evidenceAgeDesc   = prometheus.NewDesc("tandem_evidence_age_seconds", "Time since a host's test of the VM last passed.", []string{"vm", "host", "test", "card"}, nil)

	conditionDesc = prometheus.NewDesc("tandem_condition", "1 for each condition of a VM or of the cluster.", []string{"kind", "vm", "subject", "severity", "muted"}, nil)

	HealthDescs = []*prometheus.Desc{conditionDesc, witnessUpDesc, storeUpDesc, switchUpDesc, linkUpDesc, bridgeUpDesc, diskUpDesc, singlePointDesc,
		copyUsableDesc, resyncLeftDesc, diskFreeDesc, diskSizeDesc, storeFreeDesc, storeSizeDesc, guestAnswersDesc, failoverWorksDesc, evidenceAgeDesc}
)

// CollectHealth exports the health of components. A component that no host has checked is left out.
func (hm *Monitor) CollectHealth(out chan<- prometheus.Metric) {
	view := hm.View.Load()
	if view == nil {
		return
	}
	gauge := func(d *prometheus.Desc, value float64, labels ...string) {
		if m, err := prometheus.NewConstMetric(d, prometheus.GaugeValue, value, labels...); err == nil {
			out <- m
		}
	}
	descs := map[string]*prometheus.Desc{client.KindWitness: witnessUpDesc, client.KindStore: storeUpDesc, client.KindSwitch: switchUpDesc, client.KindLink: linkUpDesc}
	for _, c := range hm.Components() {
		if d := descs[c.Kind]; d != nil && c.State != client.Unknown {
			gauge(d, *AsNumber(new(c.State == client.Up)), c.Name)
		}
	}
	if hm.records.Trouble() != nil {
		return // the view is out of date
	}
	for _, c := range view.All() {
		gauge(conditionDesc, 1, string(c.Kind), c.VM, c.Subject, c.Severity.String(), strconv.FormatBool(c.Muted != nil))
	}
	for host, space := range view.Space {
		gauge(diskFreeDesc, float64(space.Free), host)
		gauge(diskSizeDesc, float64(space.Size), host)
	}
	for store, space := range view.StoreSpace {
		gauge(storeFreeDesc, float64(space.Free), store)
		gauge(storeSizeDesc, float64(space.Size), store)
	}
	for _, i := range view.VMs {
		for _, c := range i.DiskCopies {
			gauge(copyUsableDesc, *AsNumber(new(c.Usable())), i.Name, c.Host)
			if c.State == client.DiskSynchronizing {
				gauge(resyncLeftDesc, float64(c.Total-min(c.Done, c.Total)), i.Name, c.Host)
			}
		}
		for _, c := range i.Health {
			works := *AsNumber(new(c.State != client.Down))
			switch {
			case c.State == client.Unknown:
			case c.Kind == client.KindDisk:
				gauge(diskUpDesc, works, i.Name, strings.TrimPrefix(c.Name, i.Name+"/"))
			case c.Kind == client.KindBridge:
				gauge(bridgeUpDesc, works, i.Name, strings.TrimSuffix(c.Name, " on "+c.Host), c.Host)
			}
		}
		for _, p := range i.SinglePoints {
			gauge(singlePointDesc, 1, i.Name, p.Machine)
		}
		collectAnswers(&i, gauge)
	}
}

// collectAnswers exports the two answers of a VM that should run.
func collectAnswers(i *registry.VMInfo, gauge func(*prometheus.Desc, float64, ...string)) {
	if !judge.ShouldRun(i) {
		return
	}
	for d, a := range map[*prometheus.Desc]client.Answer{guestAnswersDesc: i.GuestAnswers, failoverWorksDesc: i.FailoverWorks} {
		if a.Verdict != client.NotKnown && (i.FT || d == guestAnswersDesc) {
			gauge(d, *AsNumber(new(a.Verdict == client.Yes)), i.Name)
		}
		ages := map[[3]string]float64{} // of a card's VLANs, the oldest counts
		for _, o := range a.Evidence {
			if key := [3]string{o.Host, string(o.Test), strconv.Itoa(o.Card)}; !o.Passed.IsZero() {
				ages[key] = max(ages[key], time.Since(o.Passed).Seconds())
			}
		}
		for key, age := range ages {
			gauge(evidenceAgeDesc, age, i.Name, key[0], key[1], key[2])
		}
	}
}

// AsNumber converts true to 1 and false to 0, so that a mean gives the share of the time. It returns nil for nil.
func AsNumber(yes *bool) *float64 {
	switch {
	case yes == nil:
		return nil
	case *yes:
		return new(1.0)
	}
	return new(0.0)
}

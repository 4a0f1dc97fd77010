// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"tandem/internal/cluster/availability"
)

// daysPerRequest keeps a request below etcd's limits of 128 operations and 1.5 MiB, even if every day is full.
const daysPerRequest = 24

func daysKey(vm string) string { return root + "availability/" + vm + "/" }

func dayKey(vm string, at availability.Millis) string {
	return daysKey(vm) + at.In(time.UTC).Format(time.DateOnly)
}

func dropDays(vm string) clientv3.Op { return clientv3.OpDelete(daysKey(vm), clientv3.WithPrefix()) }

// daysOf decodes the records of days. A damaged record is left out, so its day counts as unobserved until it is written again.
func daysOf(kvs []*mvccpb.KeyValue) (days []availability.Day) {
	for _, kv := range kvs {
		var d availability.Day
		if json.Unmarshal(kv.Value, &d) == nil && availability.CheckDays([]availability.Day{d}) == nil {
			days = append(days, d)
		}
	}
	return days
}

// Period is the part of a VM's record of outages that a report needs.
type Period struct {
	First availability.Day   // of the whole record; it is empty if the VM has no record
	Days  []availability.Day // that overlap the period
}

const (
	// vmsPerRead keeps a request, which has two operations for each VM, below etcd's limit of 128 operations.
	vmsPerRead = 60
	// daysPerRead bounds the size of an answer for a long period.
	daysPerRead = 1024
)

// Periods returns the same period of the records of some VMs, in their order. One request serves many VMs.
func (c *Client) Periods(ctx context.Context, vms []string, from, to availability.Millis) ([]Period, error) {
	daysPerVM := int(max(to-from, 0)/availability.OneDay) + 2
	list := make([]Period, 0, len(vms))
	for some := range slices.Chunk(vms, min(max(daysPerRead/daysPerVM, 1), vmsPerRead)) {
		var gets []clientv3.Op
		for _, vm := range some {
			gets = append(gets, clientv3.OpGet(daysKey(vm), clientv3.WithPrefix(), clientv3.WithLimit(1)),
				clientv3.OpGet(dayKey(vm, from), clientv3.WithRange(dayKey(vm, to+availability.OneDay))))
		}
		ranges, err := c.get(ctx, gets...)
		if err != nil {
			return nil, err
		}
		for pair := range slices.Chunk(ranges, 2) {
			p := Period{Days: daysOf(pair[1])}
			if oldest := daysOf(pair[0]); len(oldest) > 0 {
				p.First = oldest[0]
			}
			list = append(list, p)
		}
	}
	return list, nil
}

// AllDays returns a VM's whole record of outages, in parts that each fit into one request.
func (c *Client) AllDays(ctx context.Context, vm string) (parts [][]availability.Day, _ error) {
	for from := daysKey(vm); ; {
		ranges, err := c.get(ctx, clientv3.OpGet(from, clientv3.WithRange(clientv3.GetPrefixRangeEnd(daysKey(vm))), clientv3.WithLimit(daysPerRequest)))
		if err != nil || len(ranges[0]) == 0 {
			return parts, err
		}
		parts, from = append(parts, daysOf(ranges[0])), string(ranges[0][len(ranges[0])-1].Key)+"\x00"
	}
}

// vmDay is a day of one VM.
type vmDay struct {
	vm string
	availability.Day
}

// mergeTries is how often a write is attempted. Conflicts are common, because all servers see the same changes and store them at the same time.
const mergeTries = 4

// MergeDays adds days to the records of outages of some VMs, with as few writes as it can. It returns ErrChanged if other hosts
// keep writing one of those days, or if a VM is gone. It may be repeated.
func (c *Client) MergeDays(ctx context.Context, byVM map[string][]availability.Day) error {
	var all []vmDay
	for _, vm := range slices.Sorted(maps.Keys(byVM)) {
		for _, d := range byVM[vm] {
			all = append(all, vmDay{vm, d})
		}
	}
	for days := range slices.Chunk(all, daysPerRequest) {
		err := ErrChanged
		for try := 0; try < mergeTries && errors.Is(err, ErrChanged); try++ {
			err = c.mergeDays(ctx, days)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *Client) mergeDays(ctx context.Context, days []vmDay) error {
	var gets, puts []clientv3.Op
	for _, d := range days {
		gets = append(gets, clientv3.OpGet(dayKey(d.vm, d.Begins)))
	}
	ranges, err := c.get(ctx, gets...)
	if err != nil {
		return err
	}
	var when []clientv3.Cmp
	longer := map[string]bool{}
	for i, d := range days {
		key, stored, was := dayKey(d.vm, d.Begins), &mvccpb.KeyValue{}, availability.Day{}
		if len(ranges[i]) > 0 {
			stored = ranges[i][0]
		} else {
			longer[d.vm] = true
		}
		if valid := daysOf(ranges[i]); len(valid) > 0 {
			was = valid[0]
		}
		if next := (availability.Day{Begins: d.Begins, Account: was.With(d.Account).Bounded()}); encode(next) != encode(was) {
			when = append(when, unchanged(key, stored.ModRevision), clientv3.Compare(clientv3.CreateRevision(root+"vms/"+d.vm), ">", 0))
			puts = append(puts, clientv3.OpPut(key, keepUnknown(stored.Value, next)))
		}
	}
	if len(puts) == 0 {
		return nil
	}
	if err := c.writeIfAll(ctx, when, puts...); err != nil {
		return err
	}
	for vm := range longer {
		_ = c.trim(ctx, daysKey(vm), availability.KeptDays) // the next new day tries again
	}
	return nil
}

// SPDX-License-Identifier: Apache-2.0

package report

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"io"
	"math"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/availability"
	"tandem/internal/cluster/registry"
)

// maxPart bounds a part of a record in a cluster backup, after it has been decompressed.
const maxPart = 4 << 20

// BackUp returns the records of some VMs by name, each as parts of compressed JSON.
func (rec *Recorder) BackUp(ctx context.Context, vms []registry.VM) (map[string][][]byte, error) {
	c, err := rec.Records.Connected()
	if err != nil {
		return nil, err
	}
	const recent = 2 * 24 * time.Hour // it covers what the servers have not stored yet
	present := rec.Present()
	newest, err := rec.Read(ctx, vms, present.Add(-recent), present)
	if err != nil {
		return nil, err
	}
	all := map[string][][]byte{}
	for i, v := range vms {
		parts, err := c.AllDays(ctx, v.Name)
		if err != nil {
			return nil, err
		}
		tail := availability.Account{Spans: newest[i].Spans.Within(availability.MillisOf(present.Add(-recent)), math.MaxInt64), Pauses: newest[i].Pauses}.Days()
		for at := range tail {
			tail[at].Account = tail[at].Bounded()
		}
		for _, days := range append(parts, tail) {
			if len(days) > 0 {
				all[v.Name] = append(all[v.Name], pack(days))
			}
		}
	}
	return all, nil
}

func pack(days []availability.Day) []byte {
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	_ = errors.Join(json.NewEncoder(z).Encode(days), z.Close()) // a Buffer does not fail
	return b.Bytes()
}

func unpack(part []byte) (days []availability.Day, _ error) {
	z, err := gzip.NewReader(bytes.NewReader(part))
	if err != nil {
		return nil, err
	}
	text, err := io.ReadAll(io.LimitReader(z, maxPart))
	if err := errors.Join(err, json.Unmarshal(text, &days)); err != nil {
		return nil, errors.New("it is cut off or is not JSON")
	}
	return days, availability.CheckDays(days)
}

// Restore merges a part of a cluster backup into a VM's record. Doing that twice changes nothing.
func (rec *Recorder) Restore(ctx context.Context, vm string, q client.OutagesRequest) (any, error) {
	c, _, _, err := rec.Records.LoadVM(ctx, vm)
	if err != nil {
		return nil, err
	}
	days, err := unpack(q.Part)
	if err != nil {
		return nil, api.Refuse("the backup's record of outages of %s is damaged (%v): use another backup, or remove that entry from \"outages\"", vm, err)
	}
	return struct{}{}, c.MergeDays(ctx, map[string][]availability.Day{vm: days})
}

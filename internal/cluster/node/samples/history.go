// SPDX-License-Identifier: Apache-2.0

package samples

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"math"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/history"
	"tandem/internal/cluster/node/health"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
)

// Every daemon keeps the history of all VMs, from the samples of all hosts. So any host can be asked, and the loss of a host
// loses no history. Each VM has a file of a fixed size (package history), which is removed with the VM.

const historyDir = "history"

// figure is a field of a Sample that the history keeps.
type figure struct {
	name string // as in a Sample
	of   func(client.Sample) *float64
}

// figures are the columns of a history. The files store them in this order, so a new figure goes last.
var figures = []figure{
	{"execution_lag_seconds", func(s client.Sample) *float64 { return &s.Lag }},
	{"log_bytes_per_second", func(s client.Sample) *float64 { return &s.LogRate }},
	{"output_delay_seconds", func(s client.Sample) *float64 { return &s.Delay }},
	{"outputs_per_second", func(s client.Sample) *float64 { return &s.Outputs }},
	{"slowed", func(s client.Sample) *float64 { return new(1 - s.Share) }},
	{"guest_cpu", func(s client.Sample) *float64 { return s.CPU }},
	{"guest_memory_bytes", func(s client.Sample) *float64 { return s.Memory }},
	{"guest_disk_read_bytes_per_second", func(s client.Sample) *float64 { return s.DiskRead }},
	{"guest_disk_written_bytes_per_second", func(s client.Sample) *float64 { return s.DiskWritten }},
	{"guest_network_received_bytes_per_second", func(s client.Sample) *float64 { return s.Received }},
	{"guest_network_sent_bytes_per_second", func(s client.Sample) *float64 { return s.Sent }},
	{"service_answers", func(s client.Sample) *float64 { return health.AsNumber(s.Answers) }},
	{"protected", func(s client.Sample) *float64 {
		return health.AsNumber(cmp.Or(s.Protected, new(s.State == control.Protected)))
	}},
}

// historyWriter writes the history of VMs.
type historyWriter struct {
	dir     string
	log     *slog.Logger
	done    time.Time // the minutes before this time have been collected
	saved   time.Time
	sparing bool // it writes only every spareTime, for a witness's memory card

	mu      sync.Mutex
	unsaved map[string][]history.Point // by VM, the oldest first
	warned  bool                       // a write error has been logged
}

const spareTime = 30 * time.Minute

// late is how long after the end of a minute the samples of all hosts have arrived.
const late = 5 * time.Second

// due reports whether another minute is complete.
func (w *historyWriter) due(now time.Time) bool {
	return now.Add(-late).Truncate(time.Minute).After(w.done)
}

// add adds the complete minutes of some samples, which are in order. A minute that is already stored stays as it is.
func (w *historyWriter) add(list []client.Sample, now time.Time) {
	w.done = now.Add(-late).Truncate(time.Minute)
	if len(list) == 0 {
		return
	}
	first := now.Add(-keptSamples * sampleEvery).Truncate(time.Minute).Add(time.Minute) // the minute before it lacks some samples
	vms := map[string][]client.Sample{}
	for _, s := range list {
		if !s.Time.Before(first) && s.Time.Before(w.done) {
			vms[s.VM] = append(vms[s.VM], s)
		}
	}
	w.collect(vms)
	if !w.sparing || now.Sub(w.saved).Abs() >= spareTime {
		w.saved = now
		w.flush()
	}
}

func (w *historyWriter) collect(vms map[string][]client.Sample) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.unsaved == nil {
		w.unsaved = map[string][]history.Point{}
	}
	for vm, list := range vms {
		for len(list) > 0 {
			minute, n := list[0].Time.Truncate(time.Minute), 1
			for n < len(list) && list[n].Time.Before(minute.Add(time.Minute)) {
				n++
			}
			w.unsaved[vm], list = append(w.unsaved[vm], pointOf(minute, list[:n])), list[n:]
		}
	}
}

// flush writes the minutes that are only in memory.
func (w *historyWriter) flush() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for vm, points := range w.unsaved {
		if err := w.write(vm, points); err != nil && !w.warned {
			w.warned = true
			w.log.Warn("could not save the history of a VM", "vm", vm, "err", err)
		}
	}
	w.unsaved = nil
}

func (w *historyWriter) write(vm string, points []history.Point) error {
	if err := os.MkdirAll(w.dir, 0o700); err != nil {
		return err
	}
	h, err := history.Open(filepath.Join(w.dir, vm))
	if err != nil {
		return err
	}
	defer h.Close()
	for _, p := range points {
		if err := h.Add(p); err != nil {
			return err
		}
	}
	return nil
}

// pointOf summarizes the samples of one minute.
func pointOf(minute time.Time, list []client.Sample) history.Point {
	p := history.Blank(minute)
	p.Covered = min(time.Duration(len(list))*sampleEvery, time.Minute)
	for i, f := range figures {
		var sum, most, known float64
		for _, s := range list {
			if v := f.of(s); v != nil {
				sum, most, known = sum+*v, max(most, *v), known+1
			}
		}
		if known > 0 {
			p.Mean[i], p.Most[i] = float32(sum/known), float32(most)
		}
	}
	return p
}

// forget removes the history of deleted VMs.
func (w *historyWriter) forget(s *registry.Snapshot) {
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.unsaved, func(vm string, points []history.Point) bool {
		v, exists := s.VM(vm)
		return !exists || points[0].Time.Before(v.Made.Truncate(time.Minute))
	})
	list, _ := os.ReadDir(w.dir)
	for _, f := range list {
		if v, is := s.VM(f.Name()); !is || local.Predates(filepath.Join(w.dir, f.Name()), v) {
			os.Remove(filepath.Join(w.dir, f.Name()))
		}
	}
}

// The default and the limit for the number of points in a request.
const (
	usualPoints = 300
	mostPoints  = 1500 // a day's minutes
)

// History returns what this daemon has stored of a VM's past.
func (sp *Sampler) History(ctx context.Context, name string, query url.Values) (client.History, error) {
	s, v, err := sp.records.CurrentVM(ctx, name)
	if err != nil {
		return client.History{}, err
	}
	now := time.Now()
	since, err := parseSince(query)
	if err != nil {
		return client.History{}, err
	}
	if since.IsZero() {
		since = now.Add(-24 * time.Hour)
	}
	points := usualPoints
	if text := query.Get("points"); text != "" {
		if points, err = strconv.Atoi(text); err != nil || points < 1 || points > mostPoints {
			return client.History{}, api.Refuse("points=%s: give a number from 1 to %d", text, mostPoints)
		}
	}
	sp.past.forget(s)
	sp.past.flush()
	h, err := sp.stored(v, since, now, points)
	if err != nil {
		return h, err
	}
	from, to := slices.MaxFunc([]time.Time{since, now.Add(-history.Kept)}, time.Time.Compare), sp.outages.Present().Truncate(time.Minute)
	records, err := sp.outages.Read(ctx, []registry.VM{v}, from, to)
	if err != nil {
		return h, err
	}
	return withShares(h, records[0], from, to), nil
}

// stored reads a VM's file.
func (sp *Sampler) stored(v registry.VM, since, now time.Time, points int) (client.History, error) {
	none := client.History{Step: history.Step(since, now, points).Seconds(), Points: []client.Past{}}
	path := filepath.Join(sp.local.State, historyDir, v.Name)
	if local.Predates(path, v) {
		return none, nil
	}
	h, err := history.OpenReadOnly(path)
	if errors.Is(err, fs.ErrNotExist) {
		return none, nil
	}
	if err != nil {
		return client.History{}, err
	}
	defer h.Close()
	step, list, err := h.Read(since, now, points)
	if err != nil {
		return client.History{}, err
	}
	out := client.History{Step: step.Seconds(), Points: make([]client.Past, len(list))}
	for i, p := range list {
		out.Points[i] = client.Past{Time: p.Time, Covered: p.Covered.Seconds(), Mean: named(p.Mean), Most: named(p.Most)}
	}
	return out, nil
}

// named returns the figures that have a value, by name.
func named(list [history.Columns]float32) map[string]float64 {
	out := map[string]float64{}
	for i, f := range figures {
		if v := float64(list[i]); !math.IsNaN(v) && !math.IsInf(v, 0) {
			out[f.name] = v
		}
	}
	return out
}

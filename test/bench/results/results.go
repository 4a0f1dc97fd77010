// SPDX-License-Identifier: Apache-2.0

// Package results prints measurements in Go's benchmark format (go.dev/design/14313-benchmark-format), one line for each:
//
//	BenchmarkServers/row=nginx/engine=pair 1 11604 req/s 0.0014 p50-sec
//
// "benchstat -row /row -col /engine" makes a table of medians for each unit, as make bench does.
package results

import (
	"fmt"
	"io"
	"maps"
	"runtime"
	"slices"
	"strings"

	"github.com/prometheus/procfs"
)

// Seconds is the unit of a time.
const Seconds = "sec/op"

// Figures are the values of one measurement, by their units. A unit has no spaces.
type Figures map[string]float64

// Writer prints the results of one set.
type Writer struct {
	out     io.Writer
	set     string
	started bool // the processor has been named
}

// New returns a Writer, which prints nothing until it has a result.
func New(out io.Writer, set string) *Writer {
	return &Writer{out: out, set: strings.ToUpper(set[:1]) + set[1:]}
}

// Config states a condition of all later results. The key is one word in lower case.
func (w *Writer) Config(key, value string) { fmt.Fprintf(w.out, "%s: %s\n", key, value) }

// Add prints one measurement. A row's name may be any text.
func (w *Writer) Add(row, engine string, figures Figures) {
	if !w.started {
		w.started = true
		w.Config("cpu", fmt.Sprintf("%s, %d CPUs", cpuModel(), runtime.NumCPU()))
	}
	words := strings.FieldsFunc(row, func(r rune) bool { return strings.ContainsRune(" /,", r) })
	line := fmt.Sprintf("Benchmark%s/row=%s/engine=%s 1", w.set, strings.Join(words, "_"), engine)
	for _, unit := range slices.Sorted(maps.Keys(figures)) {
		line += fmt.Sprintf(" %.6g %s", figures[unit], unit)
	}
	fmt.Fprintln(w.out, line)
}

func cpuModel() string {
	if proc, err := procfs.NewDefaultFS(); err == nil {
		if cpus, err := proc.CPUInfo(); err == nil && len(cpus) > 0 && cpus[0].ModelName != "" {
			return cpus[0].ModelName
		}
	}
	return runtime.GOARCH
}

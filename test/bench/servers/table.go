// SPDX-License-Identifier: Apache-2.0

package servers

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
)

// A table shows one figure for each load and engine. Engines that did not run are left out.
type table struct {
	title   string
	figure  func(sample) float64
	engines []string
	ratios  []ratio
}

var (
	pairs      = []string{pair, againstPair, trio, againstTrio}
	guests     = []string{tandem, against, twins, pair, againstPair, trio, againstTrio, checkpoints, qemu}
	allEngines = append([]string{native}, guests...)

	ofNative     = []ratio{{tandem, native}, {against, native}, {pair, native}, {againstPair, native}, {qemu, native}}
	ofAgainst    = []ratio{{tandem, against}, {pair, againstPair}, {trio, againstTrio}}
	ofProtection = []ratio{{pair, tandem}, {againstPair, against}, {trio, pair}}
)

func rate(s sample) float64 { return s.Rate }

func threadCPU(s sample) float64 { return cmp.Or(s.ThreadCPU, math.NaN()) }

var tables = []table{
	{"Requests per second", rate, allEngines, slices.Concat(ofNative, ofAgainst, []ratio{{pair, twins}})},
	{"Median latency, µs", func(s sample) float64 { return s.Median }, allEngines, nil},
	{"99th-percentile latency, µs", func(s sample) float64 { return s.P99 }, allEngines, nil},
	{"CPU time per request of the thread that runs the guest (natively, of the server), µs",
		threadCPU, allEngines, slices.Concat(ofProtection, ofAgainst)},
	{"CPU time per request of all threads (for a pair, of the primary), µs", func(s sample) float64 { return s.TotalCPU }, guests, nil},
	{"Device interrupts per request", func(s sample) float64 { return s.Interrupts }, guests, nil},
	{"Guest instructions per request", func(s sample) float64 { return s.Steps }, pairs, nil},
	{"The backup's lag at the end of a load, ms", func(s sample) float64 { return s.Lag }, pairs, nil},
	{"Time for which the backup held the primary back, %", func(s sample) float64 { return s.HeldBack }, pairs, nil},
	{"Changed pages in a checkpoint", func(s sample) float64 { return s.Checkpoints.Pages }, []string{checkpoints}, nil},
	{"The pause for each changed page, µs", func(s sample) float64 { return s.Checkpoints.PagePause }, []string{checkpoints}, nil},
	{"Bytes of written pages for each byte of a checkpoint", func(s sample) float64 { return s.Checkpoints.Saving }, []string{checkpoints}, nil},
}

func (r *report) print(w io.Writer, format string) error {
	if format == "json" {
		return r.printJSON(w)
	}
	var b strings.Builder
	for _, t := range tables {
		cells := r.cells(t)
		switch {
		case len(cells[0]) == 1 || len(r.Rows) == 0:
		case format == "markdown":
			writeMarkdown(&b, t.title, cells)
		default:
			writeText(&b, t.title, cells)
		}
	}
	_, err := fmt.Fprintf(w, "%s%s\n", &b, r.caption())
	return err
}

func (r *report) printJSON(w io.Writer) error {
	r.Mean = map[string]float64{}
	for _, q := range ofNative {
		if mean := r.geometricMean(q, rate); !math.IsNaN(mean) {
			r.Mean[q.over] = mean
		}
	}
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	return e.Encode(r)
}

// cells returns a table's heading, its rows and, if it has ratios, their geometric means.
func (r *report) cells(t table) [][]string {
	missing := func(engine string) bool { return !slices.Contains(r.Engines, engine) }
	engines := slices.DeleteFunc(slices.Clone(t.engines), missing)
	ratios := slices.DeleteFunc(slices.Clone(t.ratios), func(q ratio) bool { return missing(q.over) || missing(q.under) })
	heading := append([]string{""}, engines...)
	means := append([]string{"geometric mean"}, make([]string, len(engines))...)
	for _, q := range ratios {
		heading = append(heading, q.over+"/"+q.under)
		means = append(means, formatFigure(r.geometricMean(q, t.figure)))
	}
	cells := [][]string{heading}
	for _, row := range r.Rows {
		line := []string{row.Name}
		for _, e := range engines {
			line = append(line, formatFigure(row.median(e, t.figure)))
		}
		for _, q := range ratios {
			line = append(line, formatFigure(r.ratio(row, q, t.figure)))
		}
		cells = append(cells, line)
	}
	if len(ratios) > 0 {
		cells = append(cells, means)
	}
	return cells
}

func formatFigure(v float64) string {
	switch {
	case math.IsNaN(v):
		return "-"
	case v < 10:
		return strconv.FormatFloat(v, 'f', 2, 64)
	case v < 100:
		return strconv.FormatFloat(v, 'f', 1, 64)
	}
	return strconv.FormatFloat(v, 'f', 0, 64)
}

func writeText(b *strings.Builder, title string, cells [][]string) {
	fmt.Fprintln(b, title)
	t := tabwriter.NewWriter(b, 0, 0, 2, ' ', tabwriter.AlignRight)
	for _, line := range cells {
		fmt.Fprintln(t, strings.Join(line, "\t")+"\t")
	}
	_ = t.Flush() // a strings.Builder does not fail
	fmt.Fprintln(b)
}

func writeMarkdown(b *strings.Builder, title string, cells [][]string) {
	fmt.Fprintf(b, "%s:\n\n", title)
	for i, line := range cells {
		fmt.Fprintf(b, "| %s |\n", strings.Join(line, " | "))
		if i == 0 {
			fmt.Fprintf(b, "|---|%s\n", strings.Repeat("---:|", len(line)-1))
		}
	}
	fmt.Fprintln(b)
}

func (r *report) caption() string {
	caption := fmt.Sprintf("Medians of %d rounds of %d s", r.Rounds, r.Seconds)
	if r.Rounds == 1 {
		caption = fmt.Sprintf("One round of %d s", r.Seconds)
	}
	caption += fmt.Sprintf("; %s, %d CPUs", r.CPU, r.CPUs)
	if r.QEMU != "" {
		caption += "; " + r.QEMU
	}
	return caption
}

// SPDX-License-Identifier: Apache-2.0

package everyday

import (
	"fmt"
	"io"
	"os"
	"slices"
	"text/tabwriter"
	"time"
)

// table collects the times of all rounds. Rows and columns are in the order of their first times.
type table struct {
	rows, columns []string
	times         map[cell][]time.Duration
}

type cell struct{ row, column string }

// recorder takes the times of one column.
type recorder func(row string, took time.Duration)

func (t *table) column(name string) recorder {
	if t.times == nil {
		t.times = map[cell][]time.Duration{}
	}
	if !slices.Contains(t.columns, name) {
		t.columns = append(t.columns, name)
	}
	return func(row string, took time.Duration) {
		fmt.Fprintf(os.Stderr, "%s: %s: %v\n", name, row, took.Round(10*time.Microsecond))
		if !slices.Contains(t.rows, row) {
			t.rows = append(t.rows, row)
		}
		t.times[cell{row, name}] = append(t.times[cell{row, name}], took)
	}
}

// median is in milliseconds, and 0 for an empty cell.
func (t *table) median(row, column string) float64 {
	times := slices.Sorted(slices.Values(t.times[cell{row, column}]))
	if len(times) == 0 {
		return 0
	}
	return (times[len(times)/2] + times[(len(times)-1)/2]).Seconds() * 1000 / 2
}

// print follows each column but the first with the first one's ratio to it.
func (t *table) print(out io.Writer) error {
	if len(t.rows) == 0 {
		return nil
	}
	w, first := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0), t.columns[0]
	fmt.Fprintf(w, "milliseconds\t%s", first)
	for _, column := range t.columns[1:] {
		fmt.Fprintf(w, "\t%s\t%s / %s", column, first, column)
	}
	for _, row := range t.rows {
		fmt.Fprintf(w, "\n%s\t%.1f", row, t.median(row, first))
		for _, column := range t.columns[1:] {
			if m := t.median(row, column); m > 0 {
				fmt.Fprintf(w, "\t%.1f\t%.2f", m, t.median(row, first)/m)
			} else {
				fmt.Fprint(w, "\t-\t-")
			}
		}
	}
	fmt.Fprintln(w)
	return w.Flush()
}

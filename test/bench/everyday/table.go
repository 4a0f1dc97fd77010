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

// table collects the figures of all rounds. Rows and columns are in the order of their first figures.
type table struct {
	rows, columns []string
	figures       map[cell][]float64
}

type cell struct{ row, column string }

// recorder takes the figures of one column. The name of a row ends with its unit.
type recorder func(row string, figure float64)

func (note recorder) time(row string, took time.Duration) { note(row+", in ms", took.Seconds()*1000) }

func (t *table) column(name string) recorder {
	if t.figures == nil {
		t.figures = map[cell][]float64{}
	}
	if !slices.Contains(t.columns, name) {
		t.columns = append(t.columns, name)
	}
	return func(row string, figure float64) {
		fmt.Fprintf(os.Stderr, "%s: %s: %.1f\n", name, row, figure)
		if !slices.Contains(t.rows, row) {
			t.rows = append(t.rows, row)
		}
		t.figures[cell{row, name}] = append(t.figures[cell{row, name}], figure)
	}
}

// median is 0 for an empty cell.
func (t *table) median(row, column string) float64 {
	figures := slices.Sorted(slices.Values(t.figures[cell{row, column}]))
	if len(figures) == 0 {
		return 0
	}
	return (figures[len(figures)/2] + figures[(len(figures)-1)/2]) / 2
}

// print follows each column but the first with the first one's ratio to it.
func (t *table) print(out io.Writer) error {
	if len(t.rows) == 0 {
		return nil
	}
	w, first := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0), t.columns[0]
	fmt.Fprintf(w, "\t%s", first)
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

// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package failover

import (
	"fmt"
	"html"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"tandem/test/lab"
)

// record is what was measured over time, and when something was done.
type record struct {
	begin time.Time

	mu     sync.Mutex
	series []*series
	marks  []mark
}

// series is one quantity of one process or host.
type series struct {
	what, of string
	points   []point
}

type point struct {
	at time.Duration
	v  float64
}

type mark struct {
	at   time.Duration
	what string
}

func (r *record) mark(what string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.marks = append(r.marks, mark{time.Since(r.begin), what})
}

func (r *record) add(what, of string, v float64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	i := slices.IndexFunc(r.series, func(s *series) bool { return s.what == what && s.of == of })
	if i < 0 {
		i = len(r.series)
		r.series = append(r.series, &series{what: what, of: of})
	}
	r.series[i].points = append(r.series[i].points, point{time.Since(r.begin), v})
}

// growth compares the quarters of a run.
type growth struct {
	quarters [4]float64 // medians; NaN: there was nothing to measure
	most     float64    // of all
	// grows: the median of the last quarter is above all of each before. What has found its
	// size does not.
	grows bool
}

func (s *series) growth(length time.Duration) (g growth) {
	var quarters [4][]float64
	for _, p := range s.points {
		i := min(int(4*p.at/length), 3)
		quarters[i] = append(quarters[i], p.v)
		g.most = max(g.most, p.v)
	}
	for i, q := range quarters {
		g.quarters[i] = lab.Middle(q)
	}
	before := slices.Concat(quarters[:3]...)
	g.grows = len(before) > 0 && g.quarters[3] > slices.Max(before)
	return g
}

// save writes the plot and the table to files that begin with path, and returns the table.
func (r *record) save(t *testing.T, path string) string {
	t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	length := time.Since(r.begin)
	slices.SortStableFunc(r.series, func(a, b *series) int { return strings.Compare(a.what+a.of, b.what+b.of) })
	text := r.table(length)
	for suffix, s := range map[string]string{".svg": r.plot(length), ".md": text} {
		if err := os.WriteFile(path+suffix, []byte(s), 0o644); err != nil {
			t.Error(err)
		}
	}
	return text
}

func (r *record) table(length time.Duration) string {
	var out strings.Builder
	fmt.Fprintf(&out, "%v, %d failures; medians of each quarter\n\n", length.Round(time.Second), len(r.marks))
	fmt.Fprintf(&out, "| | | first | second | third | last | most | |\n|---|---|---|---|---|---|---|---|\n")
	for _, s := range r.series {
		g, word := s.growth(length), ""
		if g.grows {
			word = "grows"
		}
		q := g.quarters
		fmt.Fprintf(&out, "| %s | %s | %.4g | %.4g | %.4g | %.4g | %.4g | %s |\n", s.what, s.of, q[0], q[1], q[2], q[3], g.most, word)
	}
	return out.String()
}

// The plot has a field for each quantity, two in a row, below a legend.
const (
	fieldWidth, fieldHeight = 560, 190
	left, right, above      = 50, 10, 24
	legend                  = 60
)

var colours = []string{"#1b9e77", "#d95f02", "#7570b3", "#e7298a", "#66a61e", "#e6ab02", "#a6761d", "#666666", "#1f78b4", "#b2182b", "#000000", "#80b1d3"}

func (r *record) plot(length time.Duration) string {
	var whats, ofs []string
	for _, s := range r.series {
		if !slices.Contains(whats, s.what) {
			whats = append(whats, s.what)
		}
		if !slices.Contains(ofs, s.of) {
			ofs = append(ofs, s.of)
		}
	}
	var out strings.Builder
	fmt.Fprintf(&out, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" font-family="sans-serif" font-size="11">`+"\n"+`<rect width="100%%" height="100%%" fill="white"/>`+"\n",
		2*fieldWidth, legend+(len(whats)+1)/2*fieldHeight)
	entry := func(i int, colour, text string) {
		fmt.Fprintf(&out, `<text x="%d" y="%d" fill="%s">%s</text>`+"\n", left+i%6*170, 16+i/6*16, colour, html.EscapeString(text))
	}
	for i, of := range ofs {
		entry(i, colours[i%len(colours)], "━ "+of)
	}
	entry(len(ofs), "#888", "┆ a failure; minutes from left to right")
	for i, what := range whats {
		fmt.Fprintf(&out, `<g transform="translate(%d %d)">`+"\n", i%2*fieldWidth, legend+i/2*fieldHeight)
		r.field(&out, what, ofs, length)
		out.WriteString("</g>\n")
	}
	out.WriteString("</svg>\n")
	return out.String()
}

// field draws all that is known of one quantity.
func (r *record) field(out *strings.Builder, what string, ofs []string, length time.Duration) {
	most := 1.0
	for _, s := range r.series {
		for _, p := range s.points {
			if s.what == what {
				most = max(most, p.v)
			}
		}
	}
	const bottom = fieldHeight - 20
	x := func(at time.Duration) float64 {
		return left + float64(at)/float64(length)*(fieldWidth-left-right)
	}
	y := func(v float64) float64 { return bottom - v/most*(bottom-above) }
	fmt.Fprintf(out, `<text x="%d" y="14" font-weight="bold">%s</text>`+"\n", left, html.EscapeString(what))
	for _, m := range r.marks {
		fmt.Fprintf(out, `<line x1="%.1f" x2="%[1]f" y1="%d" y2="%d" stroke="#ddd"><title>%s</title></line>`+"\n", x(m.at), above, bottom, html.EscapeString(m.what))
	}
	for i := range 3 {
		v := most * float64(i) / 2
		fmt.Fprintf(out, `<line x1="%d" x2="%d" y1="%.1f" y2="%[3]f" stroke="#aaa"/><text x="%d" y="%.1f" text-anchor="end">%.3g</text>`+"\n",
			left, fieldWidth-right, y(v), left-4, y(v)+4, v)
		at := length * time.Duration(i) / 2
		fmt.Fprintf(out, `<text x="%.1f" y="%d" text-anchor="middle">%.0f</text>`+"\n", x(at)-float64(i*4), bottom+14, at.Minutes())
	}
	for _, s := range r.series {
		if s.what != what {
			continue
		}
		var path strings.Builder
		for i, p := range s.points {
			verb := "L"
			if i == 0 || p.at-s.points[i-1].at > 20*time.Second {
				verb = "M" // there was none meanwhile
			}
			fmt.Fprintf(&path, "%s%.1f %.1f", verb, x(p.at), y(p.v))
		}
		fmt.Fprintf(out, `<path d="%s" fill="none" stroke="%s" stroke-linecap="round"/>`+"\n", path.String(), colours[slices.Index(ofs, s.of)%len(colours)])
	}
}

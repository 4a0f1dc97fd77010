// SPDX-License-Identifier: Apache-2.0

package history

import (
	"math"
	"os"
	"path/filepath"
	"testing"
	"time"
)

var noon = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

func open(t *testing.T, path string) *File {
	t.Helper()
	h, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { h.Close() })
	return h
}

func look(t *testing.T, h *File, from, until time.Time, most int) (time.Duration, []Point) {
	t.Helper()
	step, list, err := h.Read(from, until, most)
	if err != nil {
		t.Fatal(err)
	}
	return step, list
}

func minute(at time.Time, value float32) Point {
	p := Blank(at)
	p.Covered, p.Mean[0], p.Most[0] = time.Minute, value, 2*value
	return p
}

// Thirty-three days of minutes leave a file of a fixed size, opened again and again, with the last
// day in minutes and a month in hours.
func TestMonth(t *testing.T) {
	path := filepath.Join(t.TempDir(), "web")
	h := open(t, path)
	const all = 33 * 24 * 60
	for i := range all {
		if i%5000 == 0 {
			h.Close()
			h = open(t, path)
		}
		if err := h.Add(minute(noon.Add(time.Duration(i)*time.Minute), float32(i))); err != nil {
			t.Fatal(err)
		}
	}
	if s, err := os.Stat(path); err != nil || s.Size() > 320<<10 {
		t.Errorf("%d bytes, %v", s.Size(), err)
	}
	end := noon.Add(all * time.Minute)
	for _, c := range []struct {
		span, step time.Duration
		most, want int
		first      float32 // mean
		last       float32 // peak
	}{
		{time.Hour, time.Minute, 300, 60, all - 60, 2 * (all - 1)},
		{24 * time.Hour, 5 * time.Minute, 300, 288, all - 24*60 + 2, 2 * (all - 1)},
		{7 * 24 * time.Hour, time.Hour, 300, 168, all - 7*24*60 + 29.5, 2 * (all - 1)},
		{365 * 24 * time.Hour, 3 * time.Hour, 300, 248, all - 31*24*60 + 89.5, 2 * (all - 1)},
	} {
		step, list := look(t, h, end.Add(-c.span), end, c.most)
		if step != c.step || len(list) != c.want {
			t.Errorf("%v: %d steps of %v", c.span, len(list), step)
			continue
		}
		if p := list[0]; math.Abs(float64(p.Mean[0]-c.first)) > 0.1 || p.Covered != step || p.Mean[1] == p.Mean[1] {
			t.Errorf("%v begins with %+v, not %v", c.span, p, c.first)
		}
		if p := list[len(list)-1]; p.Most[0] != c.last {
			t.Errorf("%v ends with %+v", c.span, p)
		}
	}
}

// A minute counts once; what was never written, or only by half, is not there; a figure
// that some minutes lack is that of the others.
func TestGaps(t *testing.T) {
	path := filepath.Join(t.TempDir(), "web")
	h := open(t, path)
	lacking := minute(noon.Add(2*time.Minute), 0)
	lacking.Mean[0], lacking.Most[0] = float32(math.NaN()), float32(math.NaN())
	for _, p := range []Point{minute(noon, 1), minute(noon, 9), lacking, minute(noon.Add(5*time.Minute), 3)} {
		if err := h.Add(p); err != nil {
			t.Fatal(err)
		}
	}
	if _, list := look(t, h, noon, noon.Add(time.Hour), 60); len(list) != 3 || list[0].Mean[0] != 1 || list[2].Mean[0] != 3 {
		t.Errorf("%+v", list)
	}
	if step, list := look(t, h, noon.Add(-time.Second), noon.Add(time.Hour-time.Second), 60); step != time.Minute || len(list) != 3 {
		t.Errorf("an hour that begins within a minute: %v, %+v", step, list)
	}
	if _, list := look(t, h, noon, noon.Add(time.Hour), 1); len(list) != 1 || list[0].Covered != 3*time.Minute || list[0].Most[0] != 6 {
		t.Errorf("%+v", list)
	}
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt([]byte{1}, minutes.offset(noon)+20); err != nil {
		t.Fatal(err)
	}
	if _, list := look(t, h, noon, noon.Add(time.Hour), 60); len(list) != 2 {
		t.Errorf("a record of half: %+v", list)
	}
	if _, list := look(t, h, noon.Add(24*time.Hour), noon.Add(25*time.Hour), 60); len(list) != 0 {
		t.Errorf("a day later: %+v", list)
	}
}

// What is no history is not written to, and does not read as one.
func TestForeign(t *testing.T) {
	path := filepath.Join(t.TempDir(), "web")
	if err := os.WriteFile(path, []byte("tandem history 9\nof a version to come"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(path); err == nil {
		t.Error("opened to write")
	}
	if _, err := OpenReadOnly(path); err == nil {
		t.Error("opened to read")
	}
}

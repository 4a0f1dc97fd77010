// SPDX-License-Identifier: Apache-2.0

package image

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// Redirected output gets a line every ten seconds, also while a task makes no progress.
func TestProgressIsNeverSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		task := NewProgress(&out).Start("work", 200)
		task.Add(50)
		time.Sleep(25 * time.Second)
		task.Done()
		if want := "work: 25% after 10 s\nwork: 25% after 20 s\nwork: 200 bytes in 25.0 s\n"; out.String() != want {
			t.Errorf("got %q, want %q", &out, want)
		}
	})
}

// Both ways of showing progress print what happened, also when bytes are taken
// back.
func TestProgress(t *testing.T) {
	var text, bars_ bytes.Buffer
	for _, p := range []Progress{NewProgress(&text), &bars{w: &bars_}} {
		p.Note("hello")
		task := p.Start("12 packages", 3<<20)
		task.Add(4 << 20)
		task.Add(-(2 << 20))
		task.Add(1 << 20)
		task.Done()
	}
	if s := text.String(); !strings.HasPrefix(s, "hello\n12 packages: 3.0 MiB in ") || strings.ContainsAny(s, "\r\x1b") {
		t.Errorf("lines: %q", s)
	}
	if s := bars_.String(); !strings.Contains(s, "hello\n") || !strings.Contains(s, "12 packages") || !strings.HasSuffix(s, "\n") {
		t.Errorf("bars: %q", s)
	}
}

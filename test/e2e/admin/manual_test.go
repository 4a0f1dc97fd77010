// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package admin

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/internal/base/pagetest"
	"tandem/internal/base/tier"
	"tandem/test/lab"
)

// The console blocks of the manual's main pages run on the tutorial's cluster, and print what the pages show.
// "make examples" rewrites their output, and takes the pictures of the dashboard.
func TestManual(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := newReadersCluster(t)
	c.followPage("start/tutorial.md")
	c.followPage("run/monitoring.md")
	if pagetest.Updating() {
		time.Sleep(3 * time.Minute) // the pictures should show a VM that has run for a while
		c.picture("run/dashboard-ok.png", "#/", 780)
		c.pictureTrouble()
	}
	c.followPage("run/maintenance.md")
	c.followPage("data/snapshots.md")
	c.Must(os.RemoveAll(c.Path("a", "home", "db.snapshot")))
	c.Ask("a", "delete", "trial", "--delete-disks", "--yes")
	c.followPage("data/archive.md")
	if pagetest.Updating() {
		c.pictureTimeline()
	}
}

var (
	consoleBlock = regexp.MustCompile("(?ms)^```console\n(.*?)^```")
	prompt       = regexp.MustCompile(`(?m)^([abc])# (.*)\n`)
	// onlyLooks matches the commands that can be repeated until the cluster has come to rest.
	onlyLooks = regexp.MustCompile(`^tandem (status|ft status|list|nodes|events|snapshot list|archive history)\b`)
)

// followPage runs the console blocks of a page.
func (c *readersCluster) followPage(name string) {
	c.T.Helper()
	page := consoleBlock.ReplaceAllStringFunc(document(c.T, name), func(block string) string {
		text := consoleBlock.FindStringSubmatch(block)[1]
		shown := prompt.Split(text, -1)[1:]
		block = "```console\n"
		for i, m := range prompt.FindAllStringSubmatch(text, -1) {
			block += m[0] + c.example(step{m[1], m[2]}, shown[i])
		}
		return block + "```"
	})
	if pagetest.Updating() {
		c.Must(os.WriteFile("../../../docs/"+name, []byte(page), 0o644))
	}
}

// example runs a command whose output a page shows, and returns the output that the page should show.
func (c *readersCluster) example(s step, shown string) string {
	c.T.Helper()
	c.prepareFor(s.line)
	out := c.typed(s)
	if pagetest.Updating() {
		return excerpt(out, shown)
	}
	if !resembles(shown, out) && onlyLooks.MatchString(s.line) {
		lab.Eventually(time.Minute, time.Second, func() bool { out = c.typed(s); return resembles(shown, out) })
	}
	if !resembles(shown, out) {
		c.T.Errorf("%s prints\n%s\nbut the manual shows\n%s\nRun make examples.", s.line, out, shown)
	}
	return shown
}

const ellipsis = "…"

// excerpt cuts an output as the page has cut it: an ellipsis there stays, with as many lines before and after it.
func excerpt(out, shown string) string {
	before, after, isCut := strings.Cut(shown, ellipsis+"\n")
	lines, first, last := slices.Collect(strings.Lines(out)), strings.Count(before, "\n"), strings.Count(after, "\n")
	if !isCut || len(lines) <= first+last {
		return out
	}
	return strings.Join(lines[:first], "") + ellipsis + "\n" + strings.Join(lines[len(lines)-last:], "")
}

// varying matches what differs from run to run: keys, IDs and versions, numbers with their units, and which host has seen something last.
var varying = regexp.MustCompile(`[\w+/=-]{20,}|\b[0-9a-f]{7,}\b|-dev\b|(\d[\d.,]* ?([KMGT](iB)?\b|bytes|[mµ]?s\b|min\b|[mh])?)+|\b[abc]\b`)

// resembles reports whether an output has the lines that the manual shows, and no others unless the manual has left some out.
func resembles(shown, out string) bool {
	patterns := func(text string) (lines []string) {
		for line := range strings.Lines(text) {
			lines = append(lines, strings.Join(strings.Fields(varying.ReplaceAllString(line, " ")), " "))
		}
		return slices.Compact(slices.Sorted(slices.Values(lines)))
	}
	want, got := patterns(shown), patterns(out)
	if !slices.Contains(want, ellipsis) {
		return slices.Equal(want, got)
	}
	return !slices.ContainsFunc(want, func(line string) bool { return line != ellipsis && !slices.Contains(got, line) })
}

// Other numbers and hosts do not make an example out of date, but other words and lines do.
func TestResembles(t *testing.T) {
	const shown = "answers  yes, 2s ago: it answers host b\nsize  1.5 MiB\n"
	for out, want := range map[string]bool{
		"answers yes, 1m10s ago: it answers host a\nsize 900 KiB\n": true,
		"answers no, 2s ago: it answers host b\nsize 1.5 MiB\n":     false,
		shown + "epoch 2\n": false,
		"size 1 MiB\n":      false,
	} {
		if resembles(shown, out) != want {
			t.Errorf("%q resembles the example: %v", out, !want)
		}
	}
	if !resembles("size 1 MiB\n…\n", shown) || resembles("length 1 MiB\n…\n", shown) {
		t.Error("an excerpt is misjudged")
	}
}

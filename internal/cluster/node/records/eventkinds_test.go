// SPDX-License-Identifier: Apache-2.0

package records

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"tandem/internal/base/pagetest"
)

// The manual's lists of events are what the tables say.
func TestReference(t *testing.T) {
	for name, kinds := range map[string][]EventKind{"events of daemons": DaemonEvents, "events of copies": CopyEvents} {
		rows := [][]string{{"Kind", "Meaning"}}
		for _, k := range kinds {
			rows = append(rows, []string{"`" + string(k.Name) + "`", k.Means})
		}
		pagetest.Keep(t, "../../../../docs/reference/metrics.md", name, pagetest.Table(rows))
	}
}

// Each kind that the daemon's code spells out is in the table.
func TestDaemonEventsAreListed(t *testing.T) {
	spelled := regexp.MustCompile(`(?:\.Event(?:Soon)?\([\w., ]+, |client\.Event\{Kind: |\be\.Kind = )"([a-z-]+)"`)
	files, _ := filepath.Glob("../*/*.go")
	found := 0
	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range spelled.FindAllStringSubmatch(string(source), -1) {
			found++
			if !IsKept(m[1]) && !slices.ContainsFunc(DaemonEvents, func(k EventKind) bool { return string(k.Name) == m[1] }) {
				t.Errorf("%s writes events of the kind %s, which is not listed", file, m[1])
			}
		}
	}
	if found == 0 {
		t.Error("no file writes an event")
	}
}

// SPDX-License-Identifier: Apache-2.0

package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"tandem/internal/base/atomicfile"
)

type verdict string

const (
	passed verdict = "passed"
	partly verdict = "ran in part"
	failed verdict = "failed"
	notRun verdict = "did not run"
)

// outcome is the last run of a trial.
type outcome struct {
	source
	Verdict  verdict `json:"verdict"`
	Findings string  `json:"findings"`
	Minutes  float64 `json:"minutes"`
}

// book keeps the outcomes in a directory, and shows them in a table on a page.
type book struct {
	trials    []trial
	dir, page string
	mu        sync.Mutex
}

// The table stands between these lines.
const (
	tableBegins = "<!-- make evidence writes this table. -->\n"
	tableEnds   = "<!-- The table ends here. -->\n"
)

func (b *book) file(t trial, extension string) string {
	return filepath.Join(b.dir, strings.ReplaceAll(t.command, " ", "_")+extension)
}

// read returns the outcome of a trial. One that is missing or damaged counts as not run.
func (b *book) read(t trial) (o outcome) {
	if text, err := os.ReadFile(b.file(t, ".json")); err != nil || json.Unmarshal(text, &o) != nil {
		return outcome{Verdict: notRun}
	}
	return o
}

func (b *book) write(t trial, o outcome) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	text, err := json.Marshal(o)
	if err == nil {
		err = atomicfile.Write(b.file(t, ".json"), 0o644, text)
	}
	if err != nil {
		return err
	}
	return b.writeTable()
}

func (b *book) writeTable() error {
	page, err := os.ReadFile(b.page)
	if err != nil {
		return err
	}
	before, rest, _ := strings.Cut(string(page), tableBegins)
	old, after, ok := strings.Cut(rest, tableEnds)
	if !ok {
		return fmt.Errorf("%s lacks the comments between which the table stands: restore them", b.page)
	}
	rows := []string{"", "| Command | What it breaks | Commit | Minutes | Result |", "|---|---|---|---:|---|"}
	for _, t := range b.trials {
		o := b.read(t)
		if kept := rowIn(old, t); kept != "" && o.Commit == "" { // it has not been tried in this clone
			rows = append(rows, kept)
		} else {
			rows = append(rows, row(t, o))
		}
	}
	return atomicfile.Write(b.page, 0o644, []byte(before+tableBegins+strings.Join(rows, "\n")+"\n\n"+tableEnds+after))
}

// rowIn returns the row that a table has for a trial, or "".
func rowIn(table string, t trial) string {
	for line := range strings.SplitSeq(table, "\n") {
		if strings.HasPrefix(line, "| `make trial T="+t.command+"` |") {
			return line
		}
	}
	return ""
}

func row(t trial, o outcome) string {
	minutes, text := fmt.Sprintf("%.0f", max(o.Minutes, 1)), o.Findings
	if o.Verdict != passed {
		text = strings.TrimSpace(fmt.Sprintf("**It %s.** %s", o.Verdict, text))
	}
	if o.Verdict == notRun {
		o.Commit, minutes = "", ""
	}
	return fmt.Sprintf("| `make trial T=%s` | %s | %s | %s | %s |", t.command, t.breaks, o.Commit, minutes, strings.ReplaceAll(text, "|", `\|`))
}

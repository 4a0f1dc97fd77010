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

// book keeps the outcomes in a directory, and shows them in a table there.
type book struct {
	trials []trial
	dir    string
	mu     sync.Mutex
}

func (b *book) page() string { return filepath.Join(b.dir, "trials.md") }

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
	rows := []string{"# Results of the trials", "", "| Command | What it breaks | Commit | Minutes | Result |", "|---|---|---|---:|---|"}
	for _, t := range b.trials {
		rows = append(rows, row(t, b.read(t)))
	}
	return atomicfile.Write(b.page(), 0o644, []byte(strings.Join(rows, "\n")+"\n"))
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

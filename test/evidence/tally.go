// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path"
	"strings"
)

// tally is what the tests of a trial have said about themselves. A test with subtests is counted by those.
type tally struct {
	passed  int
	skipped []string
}

// testEvent is a line of go tool test2json.
type testEvent struct {
	Action string
	Test   string
}

// tallyOf reads the log of a trial, in which go test -v may have run any number of times.
func tallyOf(logPath string) (tally, error) {
	log, err := os.Open(logPath)
	if err != nil {
		return tally{}, err
	}
	defer log.Close()
	convert := exec.Command("go", "tool", "test2json")
	convert.Stdin = log
	events, err := convert.Output()
	if err != nil {
		return tally{}, fmt.Errorf("go tool test2json: %w", err)
	}
	var t tally
	parents := map[string]bool{}
	for line := range bytes.Lines(events) {
		var e testEvent
		if err := json.Unmarshal(line, &e); err != nil {
			return tally{}, err
		}
		switch {
		case e.Test == "":
		case e.Action == "run":
			parents[path.Dir(e.Test)] = true
		case e.Action == "skip":
			t.skipped = append(t.skipped, e.Test)
		case e.Action == "pass" && !parents[e.Test]:
			t.passed++
		}
	}
	return t, nil
}

// outcomeOf judges a trial that has not failed. findings are the sentences that it has written itself.
func (t tally) outcomeOf(findings string) outcome {
	const named = 5
	o := outcome{Verdict: passed, Findings: findings}
	if findings == "" && t.passed > 0 {
		o.Findings = fmt.Sprintf("Tests that passed: %d.", t.passed)
	}
	if len(t.skipped) > 0 {
		names := strings.Join(t.skipped[:min(len(t.skipped), named)], ", ")
		o.Verdict = partly
		o.Findings = strings.TrimSpace(fmt.Sprintf("%s Tests that were skipped: %d (%s).", o.Findings, len(t.skipped), names))
	}
	if findings == "" && t.passed == 0 {
		o.Verdict, o.Findings = notRun, cmp.Or(o.Findings, "It ran no test.")
	}
	return o
}

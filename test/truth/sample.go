// SPDX-License-Identifier: Apache-2.0

package truth

import (
	_ "embed"
	"fmt"
	"strings"
)

//go:embed testdata/sample.txt
var sampleText string

// Example is a scenario, and the State.Summary in which it ends.
type Example struct{ Scenario, End string }

// Sample returns the scenarios that run on real daemons too.
func Sample() (list []Example) {
	for line := range strings.Lines(sampleText) {
		if text, end, is := strings.Cut(line, " => "); is && line[0] != '#' {
			list = append(list, Example{text, strings.TrimSpace(end)})
		}
	}
	return list
}

// Summary is a state in a few words.
func (s State) Summary() string {
	served, told := "unserved", ""
	if s.Served {
		served = "served"
	}
	if s.ToldDown {
		told = " down"
	}
	return fmt.Sprintf("%s %s %s %s%s", s.Primary, served, s.Answers, s.Failover, told)
}

// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const makefile = "test/trials.mk"

// lane says what may run beside a trial. The trials of a lane run one after the other.
type lane int

const (
	alone     lane = iota // it needs the whole machine
	waiting               // it waits for clocks and other processes, and leaves CPU time
	computing             // it uses that time, at a low priority
	emulating             // it needs a whole CPU, because the timers of a starved emulator leave its guest no time
)

var lanes = map[string]lane{"alone": alone, "waiting": waiting, "computing": computing, "emulating": emulating}

// trial is a target of test/trials.mk with its variables.
type trial struct {
	command string
	breaks  string
	lane    lane
	needs   needs
}

// annotatedTarget matches the lines that describe runs, and the name of the target below them, if there is one.
var annotatedTarget = regexp.MustCompile(`(?m)((?:^#>.*\n)+)(?:([a-z0-9-]+):)?`)

// parseTrials returns the rows of the table, lane by lane. The head of the makefile describes their form.
func parseTrials(text string) (trials []trial, err error) {
	for _, match := range annotatedTarget.FindAllStringSubmatch(text, -1) {
		for line := range strings.Lines(match[1]) {
			line = strings.TrimSpace(line)
			words, breaks, _ := strings.Cut(strings.TrimPrefix(line, "#>"), ": ")
			t := trial{command: match[2], breaks: breaks}
			if t.command == "" || t.breaks == "" {
				return nil, fmt.Errorf("%s: %q must say what the trial breaks, and stand right above its target", makefile, line)
			}
			for word := range strings.FieldsSeq(words) {
				if err := t.set(word); err != nil {
					return nil, fmt.Errorf("%s: %q: %w", makefile, line, err)
				}
			}
			trials = append(trials, t)
		}
	}
	slices.SortStableFunc(trials, func(a, b trial) int { return cmp.Compare(b.lane, a.lane) })
	return trials, nil
}

func (t *trial) set(word string) (err error) {
	key, value, _ := strings.Cut(word, "=")
	switch l, isLane := lanes[word]; {
	case isLane:
		t.lane = l
	case word == "root":
		t.needs.root = true
	case key == "memory":
		t.needs.memory, err = strconv.ParseUint(value, 10, 64)
	case key == "disk":
		t.needs.disk, err = strconv.ParseUint(value, 10, 64)
	case key == "program":
		t.needs.oneOf = strings.Split(value, ",")
	case value != "" && key == strings.ToUpper(key):
		t.command += " " + word
	default:
		err = fmt.Errorf("%s is no lane, need or variable", word)
	}
	return err
}

// SPDX-License-Identifier: Apache-2.0

package control

import (
	"bufio"
	"encoding/json"
	"os"
	"time"

	"tandem/internal/core/ft"
)

// Record is one line of the file of events.
type Record struct {
	Time  time.Time `json:"time"`
	Kind  string    `json:"kind"`
	Text  string    `json:"text,omitempty"`
	From  string    `json:"from,omitempty"`
	To    string    `json:"to,omitempty"`
	Cause ft.Cause  `json:"cause,omitempty"`
	Epoch uint64    `json:"epoch,omitempty"`
	Entry uint64    `json:"entry,omitempty"`
	Step  uint64    `json:"step"`

	PauseMillis int64 `json:"pause_ms,omitempty"` // replica.Event.Pause, rounded up
}

// ReadRecords reads a file of events; a last line that is cut short is left out.
func ReadRecords(path string) (list []Record) {
	f, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer f.Close()
	for in := bufio.NewScanner(f); in.Scan(); {
		var r Record
		if json.Unmarshal(in.Bytes(), &r) == nil {
			list = append(list, r)
		}
	}
	return list
}

// SPDX-License-Identifier: Apache-2.0

package health

import (
	"slices"
	"time"
)

// fullTime is how long a machine's word that its drive is full counts. It repeats that every second.
const fullTime = 6 * time.Second

// NoteFull notes that a machine has said that the drive of its state directory is full.
func (hm *Monitor) NoteFull(machine string, at time.Time) { hm.full.Store(machine, at) }

// fullMachines returns the machines that are saying so, in order.
func (hm *Monitor) fullMachines() (list []string) {
	for machine, at := range hm.full.Range {
		if time.Since(at.(time.Time)) < fullTime {
			list = append(list, machine.(string))
		}
	}
	slices.Sort(list)
	return list
}

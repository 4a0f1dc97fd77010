// SPDX-License-Identifier: Apache-2.0

package vmspec

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/core/ft"
)

// Timers are those of a VM's failover.
type Timers struct {
	Timeout, MaxLag time.Duration
	Failover        time.Duration // the failover time that the timers aim for
	Urgent          bool          // the operator has set that time
}

// TimersOf returns the timers of a Spec that was checked. Three fifths of the failover time are for detecting the failure, while
// the backup also catches up. The rest is for writing the disk's mark, claiming the epoch and opening the tap.
func TimersOf(s client.Spec) Timers {
	usual := ft.Defaults()
	if aim := durationOr(s.FailoverTime, 0); aim != 0 {
		return Timers{Timeout: aim / 5 * 3, MaxLag: min(aim/5*3, time.Duration(usual.LagStop)), Failover: aim, Urgent: true}
	}
	t := Timers{Timeout: durationOr(s.Timeout, usual.Timeout), MaxLag: durationOr(s.MaxLag, usual.LagStop)}
	t.Failover = max(t.Timeout, t.MaxLag) / 3 * 5
	return t
}

func durationOr(text string, otherwise ft.Time) time.Duration {
	if text == "" {
		return time.Duration(otherwise)
	}
	d, _ := time.ParseDuration(text)
	return d
}

func checkFailoverTime(s *client.Spec) error {
	switch d, err := time.ParseDuration(s.FailoverTime); {
	case err != nil:
		return errDuration
	case d == 0:
	case d < 40*time.Millisecond || d > 500*time.Millisecond:
		return errors.New("choose 40ms to 500ms, or use --timeout for other times")
	case TimersOf(client.Spec{Timeout: s.Timeout, MaxLag: s.MaxLag}) != TimersOf(client.Spec{}):
		return errors.New("it chooses --timeout and --max-lag: leave those out, or set them back to 300ms and 100ms")
	}
	return nil
}

// HostCPUs lists the CPUs on which a VM's copies run. It is empty if they may run on any.
func HostCPUs(s client.Spec) (list []int, _ error) {
	const last = 1023
	for part := range strings.FieldsFuncSeq(s.HostCPUs, func(r rune) bool { return r == ',' || r == ' ' }) {
		first, rest, isRange := strings.Cut(part, "-")
		from, err := numberIn(first, 0, last)
		to := from
		if err == nil && isRange {
			to, err = numberIn(rest, from, last)
		}
		if err != nil || len(list) > last {
			return nil, fmt.Errorf("give numbers of CPUs from 0 to %d, such as 2-3 or 2,6", last)
		}
		for cpu := from; cpu <= to; cpu++ {
			list = append(list, cpu)
		}
	}
	return list, nil
}

func checkHostCPUs(s *client.Spec) error {
	_, err := HostCPUs(*s)
	return err
}

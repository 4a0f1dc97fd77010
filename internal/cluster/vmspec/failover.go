// SPDX-License-Identifier: Apache-2.0

package vmspec

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/core/ft"
)

// Timers are the durations among a VM's settings, with their defaults.
type Timers struct {
	Timeout, MaxLag time.Duration
	Failover        time.Duration // the failover time that the timers aim for
	Urgent          bool          // the operator has set that time

	Hang     time.Duration // how long the primary's disk may hang
	MaxDelay time.Duration // on KVM, how long an output may wait for others to share its checkpoint
	Start    time.Duration // how long the guest's services may take to start
}

const (
	defaultHangTimeout  = 10 * time.Second
	defaultStartTimeout = 30 * time.Minute
)

// Timers returns the VM's timers.
func (s Spec) Timers() Timers { return cmp.Or(s.timers, DefaultTimers) }

// DefaultTimers are those of a VM without settings.
var DefaultTimers = parseTimers(client.Spec{})

// parseTimers gives three fifths of the failover time to detecting the failure, while the backup also catches up. The rest is for
// writing the disk's mark, claiming the epoch and opening the tap.
func parseTimers(s client.Spec) Timers {
	usual := ft.Defaults()
	t := Timers{Timeout: durationOr(s.Timeout, time.Duration(usual.Timeout)), MaxLag: durationOr(s.MaxLag, time.Duration(usual.LagStop)),
		Hang: durationOr(s.HangTimeout, defaultHangTimeout), MaxDelay: durationOr(s.MaxDelay, 0), Start: durationOr(s.StartTimeout, defaultStartTimeout)}
	t.Failover = max(t.Timeout, t.MaxLag) / 3 * 5
	if aim := durationOr(s.FailoverTime, 0); aim != 0 {
		t.Timeout, t.MaxLag, t.Failover, t.Urgent = aim/5*3, min(aim/5*3, time.Duration(usual.LagStop)), aim, true
	}
	return t
}

// durationOr returns 0 for a text that is no duration.
func durationOr(text string, otherwise time.Duration) time.Duration {
	if text == "" {
		return otherwise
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
	case parseTimers(client.Spec{Timeout: s.Timeout, MaxLag: s.MaxLag}) != DefaultTimers:
		return errors.New("it chooses --timeout and --max-lag: leave those out, or set them back to 300ms and 100ms")
	}
	return nil
}

// HostCPUs lists the CPUs on which a VM's copies run. It is empty if they may run on any.
func (s Spec) HostCPUs() []int {
	list, _ := parseHostCPUs(s.given) // Check reports the error
	return list
}

func parseHostCPUs(s client.Spec) (list []int, _ error) {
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
	_, err := parseHostCPUs(*s)
	return err
}

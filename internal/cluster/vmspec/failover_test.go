// SPDX-License-Identifier: Apache-2.0

package vmspec

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"tandem/client"
	"tandem/internal/core/ft"
)

// Every failover time gives timers that the protocol accepts, and none can be combined with timers of the operator's.
func TestFailoverTime(t *testing.T) {
	for ms := 40; ms <= 500; ms++ {
		s := client.Spec{FailoverTime: fmt.Sprint(ms, "ms"), Timeout: "0.3s"}
		timers := parseTimers(s)
		cfg := ft.Defaults().WithTimeout(ft.Time(timers.Timeout)).WithLag(ft.Time(timers.MaxLag))
		cfg.VM = ft.VM{1}
		if err := errors.Join(checkFailoverTime(&s), cfg.Validate()); err != nil || timers.Timeout >= timers.Failover {
			t.Errorf("%+v: %v", timers, err)
		}
	}
	for _, s := range []client.Spec{{FailoverTime: "50"}, {FailoverTime: "-50ms"}, {FailoverTime: "50ms", Timeout: "1s"}} {
		if checkFailoverTime(&s) == nil {
			t.Errorf("%s with the timeout %q is accepted", s.FailoverTime, s.Timeout)
		}
	}
}

// CPUs are written as taskset and systemd take them.
func TestHostCPUs(t *testing.T) {
	for text, want := range map[string][]int{"2": {2}, "0, 2-4": {0, 2, 3, 4}, "1 3": {1, 3}, "3-2": nil, "2-": nil, "all": nil, "1024": nil} {
		if got, err := parseHostCPUs(client.Spec{HostCPUs: text}); !slices.Equal(got, want) || (err == nil) != (want != nil) {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
}

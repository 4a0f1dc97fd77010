// SPDX-License-Identifier: Apache-2.0

package processes

import (
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/control"
)

// CrashOf returns what a copy reports about crashes.
func CrashOf(s control.Status) control.Crash {
	if s.Crash == nil {
		return control.Crash{}
	}
	return *s.Crash
}

// passCrashPolicy gives a running copy the crash policy from its VM's record, if the copy has a different one.
func (tb *Table) passCrashPolicy(p *process, status control.Status) {
	if status.Crash == nil {
		return
	}
	reset := status.Crash.Resets
	if v, ok := tb.records.Newest().VM(p.VM); ok {
		reset = v.Spec.OnCrash == vmspec.OnCrashReset
	}
	if reset == status.Crash.Resets {
		return
	}
	if err := p.client.SetResetOnCrash(reset); err != nil {
		tb.local.Log.Debug("cannot change a copy's --on-crash yet", "vm", p.VM, "err", err)
	}
}

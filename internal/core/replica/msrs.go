// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"fmt"
	"slices"

	"tandem/internal/core/replica/report"
)

// probedMSRs are those that Linux looks for at every boot, and does without.
var probedMSRs = []uint32{
	0x4e, 0xc001_02f0, // the processor's inventory number, of Intel and of AMD
	0x34, 0xe7, 0xe8, 0x64e, // counters of SMIs and of cycles
	0xc001_1029,                                                                        // AMD's setting for LFENCE, which it reads on Intel too
	0, 0x606, 0x611, 0x619, 0x639, 0x641, 0x64d, 0xc001_0299, 0xc001_029a, 0xc001_029b, // energy meters, and 0 for a gap in their table
}

// reportMSRs reports each MSR that the guest has asked for in vain, once.
func (r *primary) reportMSRs() {
	list := r.m.UnknownMSRs()
	for _, msr := range list[r.msrs:] {
		effect := "it gets #GP; if it crashes for that, give it --ignore-msrs"
		if r.m.Config().IgnoreMSRs {
			effect = "the access is ignored"
		}
		if !slices.Contains(probedMSRs, msr) {
			r.report(Event{Kind: report.UnknownMSR, Text: fmt.Sprintf("the guest has accessed MSR %#x, which its vCPUs lack: %s", msr, effect)})
		}
	}
	r.msrs = len(list)
}

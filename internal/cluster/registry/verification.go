// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"time"

	"tandem/client"
)

// Verification has the schedule and the results of the verifications of a VM's replicated disks.
// Without a record, the defaults apply.
type Verification struct {
	Every     int64             `json:"every_seconds,omitempty"` // 0: the default
	Never     bool              `json:"never,omitempty"`
	Rate      uint64            `json:"rate,omitempty"` // bytes a second; 0: the default
	Next      time.Time         `json:"next,omitzero"`
	Newest    *client.VerifyRun `json:"newest,omitempty"`
	Completed *client.VerifyRun `json:"completed,omitempty"`
}

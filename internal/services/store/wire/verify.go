// SPDX-License-Identifier: Apache-2.0

package wire

// OptVerify asks what a store knows about damage, and may begin or stop a verification. Its data is a Verify in JSON. The answer is
// a RepInfo with a Verified in JSON for each export, and then RepAck.
const OptVerify = 0x7463

// Verify is the request.
type Verify struct {
	Export string `json:"export,omitempty"` // without it, the answer has the exports that are damaged or have no checksums
	Stop   bool   `json:"stop,omitempty"`
	Begin  bool   `json:"begin,omitempty"`
	Unless int64  `json:"unless_seconds,omitempty"` // do not begin if a verification is running, or has ended within this time
	Rate   uint64 `json:"rate,omitempty"`           // bytes a second; 0 for the default
}

// Verified is the state of one export.
type Verified struct {
	Export  string `json:"export"`
	Running bool   `json:"running,omitempty"`
	Done    uint64 `json:"done,omitempty"` // bytes
	Size    uint64 `json:"size"`
	Age     int64  `json:"age_seconds,omitempty"` // since the last complete verification ended, rounded up; 0 if there was none
	Error   string `json:"error,omitempty"`       // why the last verification did not reach the end

	Damaged   uint64 `json:"damaged_sectors,omitempty"`
	FirstByte uint64 `json:"first_damaged_byte,omitempty"`
	Unchecked string `json:"unchecked,omitempty"` // why it has no checksums
}

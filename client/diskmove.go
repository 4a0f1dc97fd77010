// SPDX-License-Identifier: Apache-2.0

package client

// DiskMove is a disk that moves to another place, or the last one that did.
type DiskMove struct {
	Phase  string `json:"phase,omitempty"` // opening, copying, noting, both, settling or ending; absent when the move has ended
	Slot   int    `json:"slot"`
	To     string `json:"to"`
	Copied uint64 `json:"copied_bytes"`
	Size   uint64 `json:"size_bytes"`
	Error  string `json:"error,omitempty"` // Why the move failed. The disk then stays where it was.
}

// SPDX-License-Identifier: Apache-2.0

package client

// DetachedDisk is a replicated disk that was taken out of its VM and may be attached again.
type DetachedDisk struct {
	Disk  string   `json:"disk"`
	Size  uint64   `json:"size"`
	Hosts []string `json:"hosts"` // the hosts whose copies were current when the disk was detached
}

// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"fmt"
	"net/url"
)

// Use says how a guest uses a disk.
type Use string

// The uses.
const (
	Unused     Use = "none"
	UsedAsRoot Use = "root"
	Mounted    Use = "mounted"
	UseUnknown Use = "unknown"
)

// Reason completes a sentence that begins with the disk, and says why it must not be detached. It is empty for Unused.
func (u Use) Reason() string {
	switch u {
	case Unused:
		return ""
	case UsedAsRoot:
		return "is the guest's root disk"
	case Mounted:
		return "is mounted in the guest"
	default:
		return "may be mounted in the guest (only a cleanly unmounted ext3 or ext4 file system proves otherwise)"
	}
}

// DiskUse is the answer to the question whether a disk can be detached safely.
type DiskUse struct {
	Use Use `json:"use"` // none, root, mounted or unknown
}

// DiskUse asks how a VM's guest uses one of its disks.
func (c *Client) DiskUse(ctx context.Context, name string, slot int) (Use, error) {
	var answer DiskUse
	err := c.call(ctx, "GET", fmt.Sprintf("/vms/%s/disk-use?slot=%d", url.PathEscape(name), slot), nil, &answer)
	return answer.Use, err
}

// SPDX-License-Identifier: Apache-2.0

package client

import "fmt"

// DiskArrival says that a restored VM runs before its disks are complete, and so still depends on the archive.
type DiskArrival struct {
	Archive string `json:"archive,omitempty"` // its name; empty while the host is down
	Host    string `json:"host"`
	Done    uint64 `json:"done"`              // bytes that the disks have
	Total   uint64 `json:"total"`             // an estimate of the bytes that they will have
	Trouble string `json:"trouble,omitempty"` // why the archive can't be read
}

// String describes the progress.
func (a DiskArrival) String() string {
	return fmt.Sprintf("%d of about %d MiB are on %s", a.Done>>20, a.Total>>20, a.Host)
}

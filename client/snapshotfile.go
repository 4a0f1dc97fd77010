// SPDX-License-Identifier: Apache-2.0

package client

import (
	"time"
)

// Snapshot is one that is whole.
type Snapshot struct {
	Name  string    `json:"name"`
	Taken time.Time `json:"taken"`
	Bytes int64     `json:"bytes"` // The space that the snapshot takes in its host's file system.
}

// SPDX-License-Identifier: Apache-2.0

package vmspec

import (
	"tandem/client"
	"tandem/internal/host/site"
)

// Replicated asks for a new replicated disk, wherever a request names a disk.
const Replicated = "replicated"

// IsNewReplicated reports whether a disk asks for a new replicated disk, which has no address yet.
func IsNewReplicated(disk client.Disk) bool { return disk.Address() == Replicated }

// HasReplicatedAddress reports whether a disk is an existing replicated disk.
func HasReplicatedAddress(disk client.Disk) bool { return site.IsReplicated(disk.Address()) }

// IsReplicated reports whether a disk is replicated, whether it has its address yet or not.
func IsReplicated(disk client.Disk) bool {
	return IsNewReplicated(disk) || site.IsReplicated(disk.Address())
}

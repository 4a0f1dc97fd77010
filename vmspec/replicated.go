// SPDX-License-Identifier: Apache-2.0

package vmspec

import (
	"tandem/host/site"
	"tandem/registry"
)

// Replicated asks for a new replicated disk, wherever a request names a disk.
const Replicated = "replicated"

func IsNewReplicated(disk registry.Disk) bool { return disk.Address() == Replicated }

func HasReplicatedAddress(disk registry.Disk) bool { return site.IsReplicated(disk.Address()) }

// IsReplicated reports a replicated disk, whether it has its address yet or not.
func IsReplicated(disk registry.Disk) bool {
	return IsNewReplicated(disk) || site.IsReplicated(disk.Address())
}

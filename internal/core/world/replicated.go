// SPDX-License-Identifier: Apache-2.0

package world

import (
	"strings"

	"tandem/internal/core/world/changes"
)

// ReplicatedPrefix begins the address of a replicated disk that a cluster manages. The disk's ID follows.
const ReplicatedPrefix = "replicated:"

// IsReplicated reports whether an address is that of such a disk.
func IsReplicated(address string) bool { return strings.HasPrefix(address, ReplicatedPrefix) }

// TrackedDisk is one host's copy of such a disk. It knows where it may differ from the other
// host's copy, even after a power loss. Package changes explains the methods and their rules.
// It also keeps checksums (package checksum), and a read of damaged data fails.
type TrackedDisk interface {
	Disk
	Pairings() []uint64
	Pair(pairing uint64)
	Unpair()
	Settle(floor uint64)
	// Suspect adds a range that could not be read to the changes, so that a resynchronization rewrites it.
	Suspect(offset, length uint64)
	// Survey finds the blocks that a resynchronization must compare: the changed ones if the two
	// copies share a pairing, and otherwise all that hold data.
	Survey(paired bool) Pending[changes.Bitmap]

	// MarkBase says that a base of the VM's archive has all changes that were submitted so far.
	MarkBase(mark uint64)
	// NameBase says that those changes are done, and that the base is stored. It has no effect if there was another mark since.
	NameBase(mark, base uint64)
	// SinceBase returns a bit for each region that may differ from a base, if that base is the last one that was named. This
	// outlives the process and a power loss. Unpair ends it.
	SinceBase(base uint64) (regions []byte, known bool)
}

// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"crypto/sha256"
	"encoding/binary"

	"tandem/internal/machine/x86/isa"
)

// # Why are RDRAND and RDSEED not in the log?
//
// An entry for each would stop the guest at every use. The result is the SHA-256 of the step and a secret, which
// consists of the machine's 64 random bytes from its start and its generation ID. So a backup and a replay compute the
// same numbers, and a resumed snapshot other ones. Whoever has a snapshot or a recording can compute them too, just as
// they can read the keys in its memory.

// random executes RDRAND and RDSEED. The result is a keyed hash of the step, which no two instructions of a machine share.
// So it replays without an entry in the log, and has no state.
func random(c *CPU, in *inst) next {
	if c.sys.Quirks.FewerInstructions {
		return c.fault0(vectorUD)
	}
	sum := sha256.Sum256(binary.LittleEndian.AppendUint64(c.sys.RandomKey(), uint64(c.Step())))
	c.putSized(in.RM, in.Size, binary.LittleEndian.Uint64(sum[:]))
	c.lazy.set(uint64(isa.CF))
	return goOn
}

func init() {
	every(isa.RDRAND, random)
	every(isa.RDSEED, random)
}

// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"crypto/sha256"
	"encoding/binary"

	"tandem/internal/machine/x86/isa"
)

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

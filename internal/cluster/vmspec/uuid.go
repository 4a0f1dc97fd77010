// SPDX-License-Identifier: Apache-2.0

package vmspec

import (
	"crypto/sha256"
	"errors"
	"uuid"

	"tandem/client"
)

// UUID returns the UUID in a VM's SMBIOS tables: the setting if it is given, or else one that is derived
// from identity, which must stay the same for the life of the VM. The setting must have been checked.
func UUID(s client.PlainSettings, identity string) uuid.UUID {
	if given, err := uuid.Parse(s.UUID); err == nil {
		return given
	}
	none := uuid.Nil()
	sum := sha256.Sum256(append(none[:], "tandem VM "+identity...))
	sum[6], sum[8] = sum[6]&0x0f|0x80, sum[8]&0x3f|0x80 // version 8 and the variant: RFC 9562 §5.8
	return uuid.UUID(sum[:len(none)])
}

// checkUUID also refuses the two values by which SMBIOS says that there is no UUID.
func checkUUID(s *client.Spec) error {
	if u, err := uuid.Parse(s.UUID); err != nil || u == uuid.Nil() || u == uuid.Max() {
		return errors.New("give a UUID as uuidgen prints it, such as 4f9e1c52-7b0d-4a6e-9c31-d2a85e07b6f4")
	}
	return nil
}

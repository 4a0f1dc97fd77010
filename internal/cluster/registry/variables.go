// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"bytes"
	"compress/gzip"

	"tandem/client"
)

// PackVariables compresses the flash memory with a VM's UEFI variables, most of which is erased.
func PackVariables(flash []byte) client.Variables {
	if len(flash) == 0 {
		return nil
	}
	var packed bytes.Buffer
	z := gzip.NewWriter(&packed)
	_, _ = z.Write(flash) // A bytes.Buffer never fails.
	_ = z.Close()
	return packed.Bytes()
}

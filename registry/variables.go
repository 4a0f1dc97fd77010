// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
)

// Variables is the flash with a VM's UEFI variables, compressed with gzip. It is empty if there is none.
type Variables []byte

const maxFlash = 1 << 20

// PackVariables compresses a flash, most of which is erased.
func PackVariables(flash []byte) Variables {
	if len(flash) == 0 {
		return nil
	}
	var packed bytes.Buffer
	z := gzip.NewWriter(&packed)
	_, _ = z.Write(flash) // A bytes.Buffer never fails.
	_ = z.Close()
	return packed.Bytes()
}

// Flash returns the bytes of the flash, or nil if there is none.
func (v Variables) Flash() (flash []byte, err error) {
	if len(v) == 0 {
		return nil, nil
	}
	z, err := gzip.NewReader(bytes.NewReader(v))
	if err == nil {
		flash, err = io.ReadAll(io.LimitReader(z, maxFlash))
	}
	if err != nil {
		return nil, fmt.Errorf("the UEFI variables are damaged: %w", err)
	}
	return flash, nil
}

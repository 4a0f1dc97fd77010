// SPDX-License-Identifier: Apache-2.0

package main

import (
	"io"
	"os"
)

func setUp() (io.ReadWriter, error) {
	return struct {
		io.Reader
		io.Writer
	}{os.Stdin, os.Stdout}, nil
}

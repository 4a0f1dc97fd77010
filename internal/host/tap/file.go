// SPDX-License-Identifier: Apache-2.0

package tap

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// HeaderLen is the size of the header before each frame of a file from OpenFile.
const HeaderLen = headerLen

// OpenFile makes a device that has a carrier, for a program without a replica's loop. Each read and each write is one frame.
func OpenFile(cfg Config) (*os.File, error) {
	fd, err := attach(cfg)
	if err != nil {
		return nil, err
	}
	if err := (&Tap{cfg: cfg}).join(); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), "tap "+cfg.Name), nil
}

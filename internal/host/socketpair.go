// SPDX-License-Identifier: Apache-2.0

package host

import (
	"os"
	"syscall"
)

// SocketPair returns the two ends of a stream, of which one can be given to another process.
func SocketPair() (ours, theirs *os.File, err error) {
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, err
	}
	return os.NewFile(uintptr(pair[0]), "socket"), os.NewFile(uintptr(pair[1]), "socket"), nil
}

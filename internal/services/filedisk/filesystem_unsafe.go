// SPDX-License-Identifier: Apache-2.0

package filedisk

import (
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// mapExtents fills m. The kernel writes at most m.count extents during the call, which keeps m alive (unsafe.Pointer, rule 4).
func mapExtents(f *os.File, m *extentMap) error {
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), ExtentsIoctl, uintptr(unsafe.Pointer(m))); errno != 0 {
		return errno
	}
	return nil
}

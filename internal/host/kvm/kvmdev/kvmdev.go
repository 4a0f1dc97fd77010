// SPDX-License-Identifier: Apache-2.0

// Package kvmdev says where KVM is, and who may open it. The daemon needs that without the machine.
package kvmdev

import "golang.org/x/sys/unix"

// Path is that of the device.
const Path = "/dev/kvm"

// Groups returns the group that a user needs in order to open KVM, unless that is root's.
func Groups() []uint32 {
	var st unix.Stat_t
	if unix.Stat(Path, &st) != nil || st.Gid == 0 {
		return nil
	}
	return []uint32{st.Gid}
}

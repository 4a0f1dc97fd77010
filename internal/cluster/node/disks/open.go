// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// openDisks lists the replicated disks that a VM's copy on this host has open, whatever the records say. A copy locks
// the file of each disk, and the kernel lists those locks. Trying a lock instead could make the copy's own attempt fail.
func (sg *Storage) openDisks(vm, locks string) (list []string) {
	p, runs := sg.table.ReplicaOf(vm)
	if !runs {
		return nil
	}
	inodes := lockedBy(locks, p.PID)
	files, _ := sg.local.DiskDir(vm).List()
	for address, info := range files {
		if st, is := info.Sys().(*syscall.Stat_t); is && slices.Contains(inodes, strconv.FormatUint(st.Ino, 10)) {
			list = append(list, address)
		}
	}
	return list
}

// lockedBy returns the inodes that a process has locked, from lines such as "1: FLOCK ADVISORY WRITE 812 fd:00:1311 0 EOF".
// It ignores the device, which btrfs numbers differently in stat.
func lockedBy(locks string, pid int) (inodes []string) {
	for line := range strings.Lines(locks) {
		if f := strings.Fields(line); len(f) > 5 && f[1] == "FLOCK" && f[4] == strconv.Itoa(pid) {
			inodes = append(inodes, f[5][strings.LastIndex(f[5], ":")+1:])
		}
	}
	return inodes
}

// SPDX-License-Identifier: Apache-2.0

package main

// ofSequences are the bugs that random sequences of commands have found.
var ofSequences = []mutant{
	{"sequences: a disk without a current copy is detached for good", "internal/cluster/node/disks/attach.go",
		"onlyOnDeadHosts := !slices.ContainsFunc(holders, mayReturn)", "onlyOnDeadHosts := slices.ContainsFunc(holders, mayReturn)",
		"./internal/cluster/node", "TestDetachNeedsCurrentCopy", ""},
	{"sequences: a backup that never started outlives its VM", "internal/cluster/observe/backups.go",
		"(c.Epoch <= b.Epoch || c.Role == RoleBackup)", "c.Epoch <= b.Epoch", "./internal/cluster/observe", "TestUnstartedBackupEndsWithVM", ""},
}

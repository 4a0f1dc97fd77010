// SPDX-License-Identifier: Apache-2.0

package main

// ofRecovery are the bugs in how a cluster recovers from lost and restored machines.
var ofRecovery = []mutant{
	{"recovery: a server continues alone although a silent machine is unconfirmed", "cluster/quorum.go",
		"case len(names) > 0:", "case len(names) > 1:", "./cluster", "TestMayContinue", ""},
	{"recovery: half of the voters count as a majority", "cluster/quorum.go",
		"case heard > voters/2:", "case heard >= voters/2:", "./cluster", "TestMayContinue", ""},
	{"recovery: a member whose start failed starts from the same log", "cluster/quorum.go",
		"return !r.Known || r.Failed", "return !r.Known", "./cluster", "TestReplaceMember", ""},
	{"recovery: a silent server is no longer doubted", "cluster/quorum.go",
		"append(hosts, others...)", "others", "./cluster", "TestDoubts", ""},
	{"recovery: a certificate from the future is kept", "node/member/keys.go",
		" && !time.Now().Before(i.Leaf.NotBefore)", "", "./node/member", "TestCertificateFromTheFuture", ""},
	{"recovery: disks are written where their drive is not mounted", "node/local/drive.go",
		"if !hadOwnDrive(state) || hasOwnDrive(state) {", "if !hadOwnDrive(state) || !hasOwnDrive(state) {", "./node/local", "TestUnmountedDrive", ""},
	{"recovery: a half resynchronized disk is adopted", "node/vms/adopt.go",
		"files.HasAll(disks) && !files.Incomplete", "files.HasAll(disks)", "./node/vms", "TestNewestLeftover", ""},
}

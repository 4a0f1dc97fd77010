// SPDX-License-Identifier: Apache-2.0

// Package testhook has the switches with which tests change what a daemon does.
//
// Nothing in the shipped program sets them. A test of a package sets them before it starts a daemon, and a program
// that is built with the tag testhooks sets them at its start. Only the main package has that tag, so
// everything else is compiled once, and is tested as it is shipped.
package testhook

var (
	// NoSync keeps the embedded etcd from flushing, so that a power cut loses what it has acknowledged.
	NoSync bool
	// SharedCPUs turns off the search for starved copies. Where many hosts share a few CPUs, any copy may be starved at any moment.
	SharedCPUs bool
	// Breakpoints lets a test stop tasks around each of their phases.
	Breakpoints bool
)

// The environment variables that a program with the tag testhooks reads.
const (
	NoSyncVariable     = "TANDEM_TEST_NOSYNC"
	SharedCPUsVariable = "TANDEM_TEST_SHARED_CPUS"
)

// SPDX-License-Identifier: Apache-2.0

// Package testhook has the switches with which tests change what a daemon does.
//
// Nothing in the shipped program sets them. A test of a package sets them before it starts a daemon, and a program
// that is built with the tag testhooks sets them at its start. Only the main package has that tag, so
// everything else is compiled once, and is tested as it is shipped.
//
// # Why does only the main package have the build tag of the test hooks?
//
// A tag in a low package would compile everything above it twice, and go test ./... would need the tag. So the main
// package sets switches that are otherwise off, and the second program costs one link.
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

// SPDX-License-Identifier: Apache-2.0

// Package growth times the commands and the routes on a server of the usual size, and on one with ten times as much of
// everything. It lists what grows faster than its job. See docs/internals/benchmarks.md.
package growth

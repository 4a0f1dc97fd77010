// SPDX-License-Identifier: Apache-2.0

// Command tandem runs fault-tolerant virtual machines.
package main

import (
	"os"
	"runtime"

	"tandem/internal/base/sandbox"
	"tandem/internal/cli"
	"tandem/internal/host/confine"
)

// A guest runs on the main thread, where operators can find it to measure or pin it.
func init() { runtime.LockOSThread() }

func main() {
	sandbox.Init(confine.Child)
	os.Exit(cli.Main(os.Args[1:]))
}

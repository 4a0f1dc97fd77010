// SPDX-License-Identifier: Apache-2.0

//go:build testhooks

package main

import (
	"os"

	"tandem/internal/base/testhook"
)

func init() {
	testhook.NoSync = os.Getenv(testhook.NoSyncVariable) != ""
	testhook.SharedCPUs = os.Getenv(testhook.SharedCPUsVariable) != ""
	testhook.Breakpoints = true
}

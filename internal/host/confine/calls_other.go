// SPDX-License-Identifier: Apache-2.0

//go:build !amd64 && !arm64 && !riscv64

package confine

// There is no table for this CPU.
const auditArch = 0

var freeCalls []uintptr

func allowedCalls(Needs) []uintptr { return freeCalls }

func ruledCalls(Needs, uint32) []rule { return nil }

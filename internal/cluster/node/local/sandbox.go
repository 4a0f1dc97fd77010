// SPDX-License-Identifier: Apache-2.0

package local

import (
	"strings"
	"sync"

	"tandem/internal/host/confine"
)

var kernelLacks = sync.OnceValue(confine.Missing)

// SandboxGap says why the replicas on this host are not fully sandboxed. It is empty if they are.
func (o Options) SandboxGap() string {
	if o.Confine == "off" {
		return "its daemon runs with --confine off"
	}
	if err := kernelLacks(); err != nil {
		return strings.ReplaceAll(err.Error(), "\n", "; ")
	}
	return ""
}

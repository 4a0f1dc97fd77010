// SPDX-License-Identifier: Apache-2.0

package observe

import (
	"fmt"
	"net/http"

	"tandem/client"
	"tandem/internal/cluster/registry"
)

// MaxVMs bounds the VMs of a cluster, because each daemon plans for all of them. A recovery from a backup may exceed it.
const MaxVMs = 2000

// CheckFree refuses a new VM if another VM has its name, or if the cluster has MaxVMs.
func CheckFree(s *registry.Snapshot, name string) error {
	if err := s.Free(name); err != nil {
		return client.Failure{Code: http.StatusConflict, Reason: client.VMExists, Err: err}
	}
	if len(s.VMs) >= MaxVMs {
		return client.Failure{Code: http.StatusConflict, Err: fmt.Errorf("the cluster has %d VMs, and the limit is %d: delete some, or use another cluster", len(s.VMs), MaxVMs)}
	}
	return nil
}

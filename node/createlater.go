// SPDX-License-Identifier: Apache-2.0

package node

import (
	"errors"

	"tandem/registry"
)

// A VM that is created without being started may need a bridge or memory that its hosts get later.

var errNoBridge = errors.New("no host can connect this VM to its bridge")

// noRoomError is that no host is large enough for a VM.
type noRoomError struct{ error }

func (e noRoomError) Unwrap() error { return e.error }

// startsLater reports whether nothing is asked of the hosts yet.
func (q CreateRequest) startsLater() bool { return !q.Start && !q.DryRun }

// excuse turns the lack of a bridge or of room into a warning, if the VM starts later.
func (q CreateRequest) excuse(warnings []string, err error) ([]string, error) {
	if q.startsLater() && (errors.Is(err, errNoBridge) || errors.As(err, new(noRoomError))) {
		return append(warnings, q.Name+" cannot start yet: "+err.Error()), nil
	}
	return warnings, err
}

// placeDisks chooses the host for a new VM's replicated disks. If the VM starts later, and no host could
// run it now, that host needs only the space for them.
func (n *Node) placeDisks(s *registry.Snapshot, v registry.VM, later bool) (string, error) {
	host, err := n.placeNew(s, v)
	if err == nil || !later {
		return host, err
	}
	v.Spec.CPUs, v.Spec.Memory = 1, 1<<20
	v.Spec.SetNetworks(nil)
	return n.placeNew(s, v)
}

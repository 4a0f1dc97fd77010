// SPDX-License-Identifier: Apache-2.0

package node

import (
	"net/http"

	"tandem/api"
	"tandem/registry"
)

// A VM's size is that of its record when it starts, and stays until it has ended: the board of
// a machine does not change.

// setSize changes the record, unless the size is refused (memory.go).
func (n *Node) setSize(r *http.Request, s *registry.Snapshot, v *registry.VM, q VMChange) error {
	was := v.Spec
	if q.CPUs != nil {
		v.Spec.CPUs = *q.CPUs
	}
	if q.Memory != nil {
		v.Spec.Memory, v.Spec.Target = *q.Memory, 0
	}
	if err := check(CreateRequest{Name: v.Name, Spec: v.Spec}); err != nil {
		return api.Fail(http.StatusBadRequest, err)
	}
	return n.checkChangedSize(r.Context(), s, *v, was, q.Force)
}

// askGuest ends an earlier request to give back memory, which setSize has dropped from the
// record. The guest has all the memory that it was started with until it starts again.
func (n *Node) askGuest(r *http.Request, s *registry.Snapshot, v registry.VM) {
	running := s.States[v.Name].Memory
	if was, _ := s.VM(v.Name); !v.Power || running == 0 || was.Spec.Target == 0 {
		return
	}
	if err := n.give(r, order{name: "memory", bytes: uint64(running)}); err != nil {
		n.opt.Log.Info("the guest's memory changes when it starts again", "vm", v.Name, "err", err)
	}
}

// asItRuns is a VM of the size with which it was started, for one more copy.
func asItRuns(v registry.VM, st registry.State) registry.VM {
	if st.Memory > 0 {
		v.Spec.CPUs, v.Spec.Memory = st.CPUs, st.Memory
		v.Spec.Target = min(v.Spec.Target, st.Memory)
	}
	return v
}

// SPDX-License-Identifier: Apache-2.0

package node

import (
	"net/http"
	"slices"

	"tandem/api"
	"tandem/cluster"
	"tandem/registry"
)

// A VM's size is that of its record when it starts, and stays until it has ended: the board of
// a machine does not change.

// changeSpec changes the record, unless a setting or the size is refused (memory.go).
func (n *Node) changeSpec(r *http.Request, s *registry.Snapshot, v *registry.VM, q VMChange) error {
	was := v.Spec
	if q.CPUs != nil {
		v.Spec.CPUs = *q.CPUs
	}
	if q.Memory != nil {
		v.Spec.Memory, v.Spec.Target = *q.Memory, 0
	}
	stored, _ := s.VM(v.Name)
	primary := instanceOf(s, stored).Primary
	off := !there(primary) && (!stored.Power || primary.State == cluster.PoweredOff)
	if err := q.Settings.Apply(&v.Spec, off); err != nil {
		return api.Fail(http.StatusBadRequest, err)
	}
	if !slices.Equal(v.Spec.Networks(), was.Networks()) || v.Spec.CDROM != was.CDROM {
		dropDrives(&v.Spec)
	}
	if err := checkNew(CreateRequest{Name: v.Name, Spec: v.Spec}); err != nil {
		return api.Fail(http.StatusBadRequest, err)
	}
	if err := checkBackups(s, v.Spec); err != nil && v.Spec.Backups != was.Backups {
		return err
	}
	if err := n.setDisc(r, s, v, was); err != nil {
		return err
	}
	if err := n.checkChangedCards(r, s, *v, was); err != nil {
		return err
	}
	return n.checkChangedSize(r.Context(), s, *v, was, q.Force)
}

// askGuest ends an earlier request to give back memory, which changeSpec has dropped from the
// record. The guest has all the memory that it was started with until it starts again.
func (n *Node) askGuest(r *http.Request, s *registry.Snapshot, v registry.VM) {
	running := s.States[v.Name].Memory
	if was, _ := s.VM(v.Name); !v.Power || running == 0 || was.Spec.Target == 0 {
		return
	}
	if err := n.give(r, order{name: "memory", bytes: uint64(running)}); err != nil {
		n.opt.Log.Info("cannot return memory to the running guest; it gets its new size at the next start", "vm", v.Name, "err", err)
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

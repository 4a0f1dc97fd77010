// SPDX-License-Identifier: Apache-2.0

package status

import (
	"context"
	"errors"
	"strings"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
)

// A host that cannot use etcd still knows its own copies. It shows them, and its primaries take commands and have a console.

// LocalVMs describes the VMs that have a copy on this host. It needs no etcd.
func (rp *Reporter) LocalVMs(context.Context) ([]registry.VMInfo, error) { return rp.VMsHere(), nil }

// VMsHere describes the VMs that have a copy on this host.
func (rp *Reporter) VMsHere() []registry.VMInfo {
	list := []registry.VMInfo{}
	if rp.records.Settings() == nil {
		return list
	}
	for _, p := range rp.table.Replicas() {
		list = append(list, rp.infoHere(p))
	}
	return list
}

// infoHere describes a VM from its copy on this host. Without etcd the VM is not protected, because a copy could not claim it.
func (rp *Reporter) infoHere(p processes.Replica) registry.VMInfo {
	i := registry.VMInfo{VM: registry.VM{Name: p.VM}, Epoch: p.Status.Epoch, Address: p.Status.GuestAddress, Agent: p.Status.Agent}
	i.GuestFrozen, i.Dropped = p.Status.GuestFrozen, p.Status.Dropped
	s := rp.records.Newest()
	if v, is := s.VM(p.VM); is {
		i.VM = v
	}
	i.Power = true // the records may be missing or old, and the copy runs
	c := &client.CopyInfo{Node: rp.records.Self(), State: strings.ToLower(p.Status.State), Address: p.Address, Program: p.Status.Program, Machine: p.Status.Machine}
	if p.Status.Role == observe.RolePrimary {
		c.State = cluster.Running.String()
		i.Primary = c
		if p.Status.State == control.Protected { // only the primary can say that its backups follow
			orders := s.States[p.VM].Orders()
			for _, b := range orders {
				if len(orders) == 1 || observe.FollowerState(p.Status, b.Token) == control.Protected {
					addBackup(&i, &client.CopyInfo{Node: b.Host, State: cluster.Protected.String()})
				}
			}
		}
	} else {
		i.Backup = c
	}
	waiting := ""
	if waitsForClaim(p.Status) {
		c.State, waiting = strings.ToLower(p.Status.State), rp.waitingDetail(s.Claims[p.VM])
	}
	rp.health.DescribeHere(&i, processes.ReportOf(p.Status), waiting)
	return i
}

// AloneWith reports whether err is an outage of etcd, and the VM's primary is on this host.
func (rp *Reporter) AloneWith(vm string, err error) bool {
	if err == nil || errors.As(err, new(client.Failure)) {
		return false
	}
	_, err = rp.table.PrimaryHere(vm)
	return err == nil
}

// waitsForClaim reports whether a copy has lost its peer, and may send nothing until etcd answers.
func waitsForClaim(status control.Status) bool {
	return status.State == control.Claiming || status.State == control.Draining
}

// waitingDetail describes a VM that waits for a claim, and the remedy.
func (rp *Reporter) waitingDetail(cl registry.Claim) string {
	text := "it answers nobody, because it has lost its other copy, and is waiting for etcd's permission to continue. " +
		"This host cannot tell whether the other copy is serving"
	switch {
	case cl.Reserved && cl.Node == rp.records.Self():
		text += ". If this host still holds the tie-breaker, it continues by itself once the other server's time to switch it off is over"
	case cl.Reserved:
		text += ", and " + cl.Node + " holds the tie-breaker, so it has continued alone if it was only cut off"
	}
	if a := rp.advisor.Advise(); a != nil {
		text += ". " + strings.TrimSuffix(a.String(), ".")
	}
	return text
}

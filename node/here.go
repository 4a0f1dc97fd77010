// SPDX-License-Identifier: Apache-2.0

package node

import (
	"errors"
	"maps"
	"net/http"
	"slices"
	"strings"

	"tandem/api"
	"tandem/cluster"
	"tandem/host/control"
	"tandem/registry"
)

// A host whose etcd is silent knows its own copies still. What can be done with them alone is done:
// they are shown, and a primary takes commands and has a console.

// getVMsHere describes the VMs of which there is a copy on this host, by what this daemon sees.
func (n *Node) getVMsHere(*http.Request) (any, error) { return n.vmsHere(), nil }

func (n *Node) vmsHere() []VMInfo {
	n.mu.Lock()
	defer n.mu.Unlock()
	list := []VMInfo{}
	if n.set == nil {
		return list
	}
	for _, name := range slices.Sorted(maps.Keys(n.procs)) {
		if p := n.procs[name]; p.alive {
			list = append(list, n.infoHere(p))
		}
	}
	return list
}

// infoHere describes a VM by its copy here. Without etcd it is not protected: a copy that had to
// claim would wait. n.mu is held.
func (n *Node) infoHere(p *process) VMInfo {
	i := VMInfo{VM: registry.VM{Name: p.VM}, Status: cluster.NoArbiter.String(), Epoch: p.status.Epoch, Address: p.status.GuestAddress}
	i.Detail = p.status.DiskTrouble
	if n.snap != nil {
		if v, is := n.snap.VM(p.VM); is {
			i.VM = v
		}
	}
	c := &CopyInfo{n.set.Name, strings.ToLower(p.status.State), p.Address, p.status.Program, p.status.Machine}
	if p.status.Role == rolePrimary {
		c.State = cluster.Running.String()
		i.Primary = c
		if p.status.State == control.Protected && n.snap != nil { // by the primary's word
			orders := n.snap.States[p.VM].Orders()
			for _, b := range orders {
				if len(orders) == 1 || followerState(p.status, b.Token) == control.Protected {
					i.addBackup(&CopyInfo{Node: b.Host, State: cluster.Protected.String()})
				}
			}
		}
	} else {
		i.Backup = c
	}
	n.addHealthHere(&i, p.status.DiskTrouble)
	if p.waitsForClaim() {
		c.State, i.Detail = strings.ToLower(p.status.State), joined(n.waitingDetail(p.VM), i.Detail)
	}
	addCrash(&i, crashOf(p.status).Down)
	return i
}

// aloneWith reports that a VM could not be looked for, since etcd does not answer or is not to be
// trusted, and that its primary is here.
func (n *Node) aloneWith(vm string, err error) bool {
	if err == nil || errors.As(err, new(api.Failure)) {
		return false
	}
	_, err = n.primaryHere(vm)
	return err == nil
}

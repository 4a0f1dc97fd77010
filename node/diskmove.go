// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"tandem/host/control"
	"tandem/host/site"
	"tandem/registry"
	"tandem/replica"
)

// A disk of a VM moves to another place. The primary copies it; when both disks are
// complete, and the backup knows, the daemon on its host writes the new place into the
// VM's record, and only then the old one is left behind (package replica, move.go). A
// daemon that ends in between goes on with it when it is back, and so does that of the
// host where the VM goes live meanwhile.

// DiskMoveRequest moves a disk of a VM.
type DiskMoveRequest struct {
	Slot int           `json:"slot"`
	Disk registry.Disk `json:"disk"` // nbd://HOST:PORT/EXPORT, whose contents are lost, or replicated
}

func (n *Node) postDiskMove(r *http.Request) (any, error) {
	q, _, s, v, err := askedOf[DiskMoveRequest](n, r)
	if err == nil {
		err = notFilling(s, v)
	}
	if err != nil {
		return nil, err
	}
	if err := checkPlace(q.Disk); err != nil && q.Disk != Replicated {
		return nil, err
	}
	switch old, err := diskIn(v, q.Slot); {
	case err != nil:
		return nil, err
	case old == registry.EmptyDrive:
		return nil, refuse("drive %d of %s is empty", q.Slot, v.Name)
	case !v.Power:
		return nil, refuse("%s is off: start it first, or copy it to other disks with tandem clone --disk", v.Name)
	case q.Disk == Replicated:
		target, err := n.newMoveTarget(r.Context(), v, q.Slot)
		if err != nil {
			return nil, err
		}
		return struct{}{}, n.give(r, order{name: "move", slot: q.Slot, disk: target})
	}
	for i, d := range v.Spec.Disks {
		if placeOf(d) == placeOf(q.Disk) {
			return nil, refuse("%s is disk %d of %s already", q.Disk, i, v.Name)
		}
	}
	if err := acquire(r.Context(), s, v.Name, q.Disk); err != nil {
		return nil, err
	}
	if _, err := sizeAt(r.Context(), string(q.Disk)); err != nil {
		return nil, err
	}
	return struct{}{}, n.give(r, order{name: "move", slot: q.Slot, disk: string(q.Disk)})
}

// deleteDiskMove gives a move up.
func (n *Node) deleteDiskMove(r *http.Request) (any, error) {
	return struct{}{}, n.give(r, order{name: "stay"})
}

// getDiskMove tells how the newest move goes, wherever the primary is.
func (n *Node) getDiskMove(r *http.Request) (any, error) {
	return n.diskMoveOf(r.Context(), r.PathValue("name"))
}

func (n *Node) diskMoveOf(ctx context.Context, vm string) (*control.DiskMove, error) {
	p, _, _, err := n.find(ctx, vm)
	if err != nil {
		return nil, err
	}
	if p.here {
		return n.diskMoveHere(vm)
	}
	by := n.peerClient(p.peer, orderTime)
	defer by.CloseIdleConnections()
	var m control.DiskMove
	return &m, n.askPeer(ctx, by, p.peer, "GET", "vms/"+url.PathEscape(vm)+"/disk-move", nil, &m)
}

func (n *Node) getDiskMoveHere(r *http.Request) (any, error) {
	return n.diskMoveHere(r.PathValue("name"))
}

func (n *Node) diskMoveHere(vm string) (*control.DiskMove, error) {
	p, err := n.primaryHere(vm)
	if err != nil {
		return nil, err
	}
	s, err := p.client.Status()
	if err != nil {
		return nil, err
	}
	if s.DiskMove == nil {
		return nil, missing("disk move for", vm)
	}
	return s.DiskMove, nil
}

// settleDisks ends the moves of disks of primaries here that have been copied.
func (n *Node) settleDisks(ctx context.Context) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for vm, p := range n.procs {
		m := p.status.DiskMove
		if !p.alive || p.status.Role != rolePrimary || m == nil || m.Phase != replica.BothDisks || p.settling {
			continue
		}
		p.settling = true
		n.wg.Go(func() {
			err := n.settleDisk(ctx, vm, p.client, m)
			if err != nil {
				n.opt.Log.Warn("a disk has been copied, but both the old and the new disk are still in use", "vm", vm, "disk", m.To, "err", err)
			}
			n.mu.Lock()
			p.settling = false
			n.mu.Unlock()
		})
	}
}

func (n *Node) settleDisk(ctx context.Context, vm string, c *control.Client, m *control.DiskMove) error {
	_, err := n.edit(ctx, vm, func(v *registry.VM) {
		s := &v.Spec
		if m.Slot < len(s.Disks) && s.Disks[m.Slot].Address() != m.To {
			v.NoteDiskChange(registry.DiskChange{At: time.Now().UTC(), Slot: m.Slot, Old: s.Disks[m.Slot].Address(), New: m.To})
		}
		switch {
		case m.Slot >= len(s.Disks):
		case site.IsReplicated(m.To) || site.IsReplicated(s.Disks[m.Slot].Address()): // the old options are those of another kind of disk
			putDisk(s, m.Slot, registry.Disk(m.To), m.Size)
		default:
			s.Disks[m.Slot] = s.Disks[m.Slot].At(m.To)
		}
	})
	if err != nil {
		return err
	}
	return c.SettleDisk(m.Slot)
}

// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"fmt"

	"tandem/etcd"
	"tandem/host/nbd"
	"tandem/host/nbd/wire"
	"tandem/host/site"
	"tandem/registry"
)

// Disks that a VM is to have are made by their stores, if it is said how large they shall be.

// newDisks are those that were made for a VM.
type newDisks struct {
	slots []int
	disks []string // their addresses
}

// makeDisks makes the disks of a VM that aren't there yet.
func makeDisks(ctx context.Context, s *registry.Spec) (made newDisks, err error) {
	ctx, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	for i := range min(len(s.Sizes), len(s.Disks)) {
		disk := s.Disks[i].Address()
		if !nbd.IsURL(disk) || s.Sizes[i] == 0 {
			continue
		}
		switch d, err := nbd.DialReader(ctx, disk, func() {}); {
		case err == nil:
			has := d.Size()
			d.Close()
			if has < s.Sizes[i] {
				made.drop()
				return newDisks{}, refuse("disk %s already exists and has %d MiB, not %d: omit the size, or grow the disk first with tandem store resize", disk, has>>20, s.Sizes[i]>>20)
			}
			continue
		case !nbd.Absent(err):
			continue // its server can't be asked: then the size is taken as it was given
		}
		if err := nbd.Make(ctx, disk, s.Sizes[i]); err != nil {
			made.drop()
			return newDisks{}, refuse("%w", err)
		}
		made.slots, made.disks = append(made.slots, i), append(made.disks, disk)
	}
	return made, nil
}

// drop deletes them again, as their VM can't be made.
func (m newDisks) drop() {
	ctx, cancel := context.WithTimeout(context.Background(), storeTime)
	defer cancel()
	for _, disk := range m.disks {
		_ = nbd.Remove(ctx, disk, wire.User{}) // else it is there when somebody looks for it
	}
}

// unmake deletes the disks that were made for a new VM and could not be filled, and forgets it. An event tells why.
func (n *Node) unmake(ctx context.Context, v registry.VM, disks []string, why error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), orderTime)
	defer cancel()
	text := fmt.Sprintf("the VM was not created, because its disks could not be filled: %v", why)
	told := false
	var replicated []string
	err := n.retry(ctx, func(c *etcd.Client, s *registry.Snapshot) error {
		if is, there := s.VM(v.Name); !there || !is.Made.Equal(v.Made) {
			return errForgotten
		}
		if !told {
			told = true
			for _, disk := range disks {
				if _, given := usedBy(ctx, s, v.Name, registry.Disk(disk), func(registry.VM) bool { return true }); given {
					continue // it was detached, and holds another VM's data by now
				}
				if site.IsReplicated(disk) {
					replicated = append(replicated, disk)
				} else if err := removeDisk(ctx, disk); err != nil {
					text += fmt.Sprintf("; %v: 'tandem store delete %s' removes it", err, disk)
				}
			}
			n.event(ctx, c, v.Name, Unmade, 0, "%s", text)
		}
		if err := c.ForgetVM(ctx, s, v.Name); err != nil {
			return err
		}
		// A request is void while the VM has the disk. If this one fails, tandem disk list shows the disk as unused.
		_ = discard(ctx, c, s, replicated...)
		return nil
	})
	if err != nil && !errors.Is(err, errForgotten) {
		n.opt.Log.Error("could not remove a VM whose disks could not be filled", "vm", v.Name, "why", why, "err", err)
	}
}

// Unmade is the kind of the event that tells why a VM is gone that was being made.
const Unmade = "unmade"

// removeDisk deletes a disk, whose ever it is by now.
func removeDisk(ctx context.Context, disk string) error {
	ctx, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	d, err := nbd.DialReader(ctx, disk, func() {})
	if nbd.Absent(err) {
		return nil
	}
	if err != nil {
		return err
	}
	owner := d.Owner()
	d.Close()
	return nbd.Remove(ctx, disk, owner.User)
}

// SPDX-License-Identifier: Apache-2.0

package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"tandem/cluster"
	"tandem/host/filedisk"
	"tandem/host/site"
	"tandem/host/snapshot"
	"tandem/machine/event"
	"tandem/registry"
	"tandem/world"
)

// Replicated disks get their first contents on one host, which takes an epoch of the VM for that
// (fillwriter.go) and so has the only current copy. The second copy comes with the first backup.

// placeNew chooses the host for the first copy of a new VM's replicated disks: the one on which the
// VM would start.
func (n *Node) placeNew(s *registry.Snapshot, v registry.VM) (string, error) {
	i, err := n.tryVM(s, v)
	switch {
	case err != nil:
		return "", err
	case i.Primary != nil:
		return i.Primary.Node, nil
	}
	return "", refuse("no host can take the replicated disks of %s now (%s): see tandem nodes", v.Name, i.Detail)
}

// planNew plans as if a VM that is not in the records yet were to start.
func (n *Node) planNew(trial *registry.Snapshot, v registry.VM) (cluster.Decision, cluster.Observed, error) {
	desired, observed := n.observe(trial, time.Now(), nil)
	if len(replicatedDisks(v.Spec)) > 0 { // they can be made on any host that has the space
		observed.VMs = slices.DeleteFunc(observed.VMs, func(in cluster.Instance) bool { return in.VM == v.Name })
		i := slices.IndexFunc(desired.VMs, func(d cluster.VM) bool { return d.Name == v.Name })
		desired.VMs[i].Space = 1
		if pins := v.Spec.Pins; pins != nil && site.IsReplicated(v.Spec.Disks[0].Address()) {
			desired.VMs[i].Space += bounded(pins.DiskUsed)
		}
	}
	d, err := cluster.Plan(desired, observed)
	return d, observed, err
}

// writeReplicated makes this host's copy of a disk. fill, unless it is nil, writes to the empty
// disk. An earlier copy is replaced only when the new one is whole.
func (n *Node) writeReplicated(vm, address string, size uint64, fill func(world.Disk, <-chan struct{}) error) error {
	path, err := n.stageReplicated(vm, size, fill)
	if err != nil {
		return err
	}
	defer os.Remove(path)
	return n.diskDir(vm).Install(path, address)
}

// stageReplicated writes a file that can become a copy of a disk. The caller installs or removes it.
func (n *Node) stageReplicated(vm string, size uint64, fill func(world.Disk, <-chan struct{}) error) (path string, err error) {
	if err := n.makeDiskDir(vm); err != nil {
		return "", err
	}
	f, err := os.CreateTemp(filepath.Join(n.opt.State, disksDir), fillingPrefix)
	if err != nil {
		return "", err
	}
	defer func() {
		if err != nil {
			os.Remove(f.Name())
		}
	}()
	if err := errors.Join(f.Truncate(int64(size)), f.Sync(), f.Close()); err != nil {
		return "", fmt.Errorf("create a file of %d MiB on %s: %w", size>>20, n.set.Name, err)
	}
	if fill != nil {
		if err := n.fillFile(f.Name(), fill); err != nil {
			return "", err
		}
	}
	return f.Name(), n.account.giveOne(f.Name())
}

// checkDiskRoom fails if this host has no room for more bytes of replicated disks.
func (n *Node) checkDiskRoom(need uint64) error {
	if err := snapshot.CheckRoom(filepath.Join(n.opt.State, disksDir), need, snapshot.SmallReserve); err != nil {
		return fmt.Errorf("%s has no room for the new copy of the disks: %w", n.set.Name, err)
	}
	return nil
}

func (n *Node) fillFile(path string, fill func(world.Disk, <-chan struct{}) error) error {
	woken, wake := wakeChannel()
	d, err := filedisk.Open(path, filedisk.Options{Raw: true}, wake)
	if err != nil {
		return err
	}
	if err = fill(d, woken); err != nil && d.Fault() != "" {
		err = fmt.Errorf("writing the disk on %s failed: %s", n.set.Name, d.Fault())
	}
	return errors.Join(err, d.Close())
}

// wakeChannel returns a function for a disk to call, and the channel that then gets a value.
func wakeChannel() (<-chan struct{}, func()) {
	woken := make(chan struct{}, 1)
	return woken, func() {
		select {
		case woken <- struct{}{}:
		default:
		}
	}
}

// keptReplicated lists the replicated disks of a VM that a filling leaves as they are.
func (f filling) keptReplicated(v registry.VM) (disks []string) {
	for slot, disk := range v.Spec.Disks {
		if site.IsReplicated(disk.Address()) && !f.Empty && !slices.Contains(f.Slots, slot) {
			disks = append(disks, disk.Address())
		}
	}
	return disks
}

// canFillHere reports whether this host's copies of a VM's disks are current, and refuses a filling
// that would leave a stale copy among the current ones.
func (n *Node) canFillHere(s *registry.Snapshot, v registry.VM, f filling) (current bool, err error) {
	disks := replicatedDisks(v.Spec)
	current = len(disks) > 0 && n.diskFiles(v.Name).Current(s.Claims[v.Name], disks)
	if kept := f.keptReplicated(v); !current && len(kept) > 0 {
		return false, refuse("%s has no disk %s, and the copy of that disk on %s is not current: detach the disk first", f, kept[0], n.set.Name)
	}
	return current, nil
}

// finishReplicated makes the new disks that stay empty, and marks this host's copies as current.
func (n *Node) finishReplicated(v registry.VM, f filling, cl registry.Claim) error {
	if len(replicatedDisks(v.Spec)) == 0 {
		return nil
	}
	for slot, disk := range v.Spec.Disks {
		if old, adopts := f.Adopt[slot]; adopts {
			if err := n.linkLeftover(old, v.Name, disk.Address()); err != nil {
				return fmt.Errorf("disk %d: %w", slot, err)
			}
		} else if site.IsReplicated(disk.Address()) && f.Empty && !slices.Contains(f.Slots, slot) {
			if err := n.writeReplicated(v.Name, disk.Address(), v.Spec.Sizes[slot], nil); err != nil {
				return fmt.Errorf("disk %d: %w", slot, err)
			}
		}
	}
	return n.markCurrent(v.Name, diskClaim(cl))
}

func diskClaim(cl registry.Claim) world.DiskClaim {
	return world.DiskClaim{Epoch: event.Epoch(cl.Epoch), Owner: cl.Owner}
}

// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"time"

	"tandem/api"
	"tandem/etcd"
	"tandem/host/nbd"
	"tandem/registry"
)

// What a cluster remembers of its VMs fits into a file, from which another one, on new hosts,
// makes them again with the disks that they had. Certificates are not in it: the new cluster makes
// its own. Epochs go on where they were, as switches and devices remember them. Stores keep a disk for the VM of the old cluster, so a
// restore frees it, which a store refuses while anybody uses the disk: then the old VM runs.

// BackupVersion is of the file. New fields are optional.
const BackupVersion = 1

// Backup is a cluster in a file.
type Backup struct {
	Version int                 `json:"version"`
	Made    time.Time           `json:"made"`
	Cluster string              `json:"cluster"` // which it was
	Epochs  map[string]uint64   `json:"epochs"`  // of VMs
	VMs     []registry.VM       `json:"vms"`
	Tokens  []registry.APIToken `json:"tokens"` // of the API; what they hold is a hash

	Schedules map[string]Schedule `json:"schedules,omitempty"`   // of snapshots, by VM
	Templates []string            `json:"templates,omitempty"`   // VMs that are some
	Copies    map[string]int      `json:"disk_copies,omitempty"` // by VM: how many hosts had its replicated disks

	Variables map[string]registry.Variables `json:"uefi_variables,omitempty"` // by VM
}

// RestoreRequest makes one thing of a Backup again.
type RestoreRequest struct {
	Cluster string             `json:"cluster"` // Backup.Cluster
	Start   bool               `json:"start,omitempty"`
	Force   bool               `json:"force,omitempty"` // disconnect the old cluster's VM from its disks
	Epoch   uint64             `json:"epoch,omitempty"` // of Backup.Epochs
	VM      *registry.VM       `json:"vm,omitempty"`
	Token   *registry.APIToken `json:"token,omitempty"`

	Schedule *Schedule `json:"schedule,omitempty"`    // of the VM
	Template bool      `json:"template,omitempty"`    // it is one
	Copies   int       `json:"disk_copies,omitempty"` // of Backup.Copies

	Variables registry.Variables `json:"uefi_variables,omitempty"` // of Backup.Variables
}

func (n *Node) getBackup(r *http.Request) (any, error) {
	_, s, err := n.look(r.Context())
	if err != nil {
		return nil, err
	}
	b := Backup{Version: BackupVersion, Made: time.Now().UTC(), Cluster: s.Identity.ID, Epochs: map[string]uint64{}, VMs: []registry.VM{}, Tokens: []registry.APIToken{}, Schedules: map[string]Schedule{}, Copies: map[string]int{}}
	for _, v := range s.VMs {
		if f := s.Filling(v); v.Deleted || f != nil && len(f.New) > 0 { // it is still being made
			continue
		}
		b.VMs, b.Epochs[v.Name] = append(b.VMs, v), s.Claims[v.Name].Epoch
		if r := s.Schedule(v); r != nil {
			b.Schedules[v.Name] = scheduleOf(*r)
		}
		if copies := diskCopies(s, v); len(copies) > 0 {
			b.Copies[v.Name] = len(copies)
		}
		if s.Template(v) {
			b.Templates = append(b.Templates, v.Name)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(s.Tokens)) {
		b.Tokens = append(b.Tokens, s.Tokens[id])
	}
	b.Variables, err = n.backUpVariables(r.Context(), b.VMs)
	return b, err
}

func (n *Node) postRestore(r *http.Request) (any, error) {
	q, err := api.Read[RestoreRequest](r)
	if err != nil {
		return nil, err
	}
	c, s, err := n.look(r.Context())
	switch {
	case err != nil:
		return nil, err
	case q.Token != nil:
		return struct{}{}, restoreToken(r.Context(), c, *q.Token)
	case q.VM == nil:
		return nil, refuse("nothing to restore: give a vm or a token from a cluster backup")
	}
	old := *q.VM
	if err := check(CreateRequest{Name: old.Name, Spec: old.Spec}); err != nil {
		return nil, api.Fail(http.StatusBadRequest, err)
	}
	if err := s.Free(old.Name); err != nil {
		return nil, api.Fail(http.StatusConflict, err)
	}
	if err := vacant(r.Context(), s, old.Name, old.Spec.Disks...); err != nil {
		return nil, err
	}
	epoch := min(q.Epoch, maxEpoch) + failovers
	for _, d := range old.Spec.Disks {
		newest, err := inherit(r.Context(), q.Cluster, old.Name, d.Address(), q.Force)
		if err != nil {
			return nil, err
		}
		epoch = max(epoch, min(newest, maxEpoch))
	}
	for _, st := range s.Storage {
		for _, cl := range st.VMs[old.Name].Claims {
			epoch = max(epoch, min(cl.Epoch, maxEpoch))
		}
	}
	if err := c.BeginAfter(r.Context(), s, old.Name, epoch, newToken()); err != nil {
		return nil, err
	}
	v := registry.VM{Name: old.Name, Revision: 1, Asked: 1, Power: q.Start && old.Power, FT: old.FT, Made: old.Made, Spec: old.Spec, Detached: old.Detached,
		DiskChanges: old.DiskChanges, Variables: q.Variables}
	start, replicated := v.Power, len(replicatedDisks(v.Spec)) > 0
	v.Power = start && !replicated // until it is known which copy of its disks counts
	if err := n.enroll(r.Context(), c, s, v); err != nil {
		return nil, err
	}
	n.asked(r, c, v.Name, 0, "restored from a backup; FT %v, started %v", v.FT, start)
	if err := noteAgain(r.Context(), c, s, v, q); err != nil || !replicated {
		return v, err
	}
	return n.restoreReplicated(r.Context(), s, v, q.Copies, start)
}

// restoreReplicated gives a restored VM the newest copy of its replicated disks that the hosts have.
func (n *Node) restoreReplicated(ctx context.Context, s *registry.Snapshot, v registry.VM, had int, start bool) (registry.VM, error) {
	host, err := newestCopy(s, v, had)
	if err != nil {
		return v, refuse("the definition is restored, but the VM stays off: %w. Choose a copy from 'tandem disk list' with "+
			"'tandem start %s --from-stale HOST', or restore a snapshot", err, v.Name)
	}
	if err := n.diskJobAt(ctx, s, host, v.Name, diskJob{Adopt: true}); err != nil {
		return v, err
	}
	return n.change(ctx, v.Name, func(v *registry.VM) { v.Power, v.Asked = start, v.Revision })
}

// noteAgain restores what was noted beside a VM. Its snapshots were on the old hosts.
func noteAgain(ctx context.Context, c *etcd.Client, s *registry.Snapshot, v registry.VM, q RestoreRequest) (err error) {
	if r := q.Schedule; r != nil {
		err = c.SaveSchedule(ctx, s, v.Name, &registry.Schedule{Made: v.Made, Every: r.Every, Keep: r.Keep, Next: r.Next})
	}
	if q.Template {
		err = errors.Join(err, c.SaveTemplate(ctx, s, v.Name, &registry.Template{Made: v.Made}))
	}
	return err
}

const (
	failovers = 1000    // that a VM may have had since its backup was made
	maxEpoch  = 1 << 40 // of a backup that is believed
)

// inherit frees a disk that a store keeps for the same VM of the cluster that was, and returns
// the newest epoch that the disk has seen.
func inherit(ctx context.Context, cluster, vm, disk string, force bool) (epoch uint64, err error) {
	if !nbd.IsURL(disk) {
		return 0, nil
	}
	ctx, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	d, err := nbd.DialReader(ctx, disk, func() {})
	if err != nil {
		return 0, refuse("%w; a VM can be restored only while its disks are reachable", err)
	}
	owner := d.Owner()
	d.Close()
	if !owner.Known() || owner.Realm != cluster || owner.VM != vm {
		return 0, nil // acquire judges
	}
	free := nbd.Free
	if force {
		free = nbd.Evict
	}
	if err := free(ctx, disk, owner.User); nbd.InUse(err) {
		return 0, refuse("%w: if the VM still runs in the old cluster, stop it there first. If its host is lost, try again in 10 seconds, or give --force", err)
	} else if err != nil {
		return 0, refuse("%w", err)
	}
	return owner.Epoch, nil
}

func restoreToken(ctx context.Context, c *etcd.Client, t registry.APIToken) error {
	if _, ok := tokenOf(t); !ok || t.ID == "" || !etcd.ValidName(t.ID) {
		return refuse("the token %q is damaged or has an unknown role", t.Name)
	}
	if !t.Expires.IsZero() && time.Now().After(t.Expires) {
		return refuse("the token %s has expired", t.Name)
	}
	return c.PutAPIToken(ctx, t)
}

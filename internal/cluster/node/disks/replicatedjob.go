// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"uuid"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/specs"
	"tandem/internal/host/volume"
)

// DiskJob is work on replicated disks that a particular host must do. The steps run in the order of the fields.
type DiskJob struct {
	Create string `json:"create,omitempty"` // the address of an empty disk to create
	Bytes  uint64 `json:"bytes,omitempty"`  // the size of that disk
	// Adopt makes the host's copies the only current ones, by taking an epoch of a VM that is off.
	Adopt bool `json:"adopt,omitempty"`
}

// DiskJobAt has a host do a job.
func (fl *Filler) DiskJobAt(ctx context.Context, s *registry.Snapshot, host, vm string, job DiskJob) error {
	if host == fl.records.Self() {
		return fl.diskJobHere(ctx, vm, job)
	}
	peer, _ := s.Node(host)
	return fl.peers.AskPeer(ctx, peer, peers.OrderTime, "POST", "vms/"+url.PathEscape(vm)+"/disk-job", job, nil)
}

// DiskJobForPeer does a job that another host has asked for.
func (fl *Filler) DiskJobForPeer(ctx context.Context, name string, job DiskJob) (struct{}, error) {
	return struct{}{}, fl.diskJobHere(ctx, name, job)
}

func (fl *Filler) diskJobHere(ctx context.Context, vm string, job DiskJob) error {
	c, s, err := fl.records.Load(ctx)
	if err != nil {
		return err
	}
	v, is := s.VM(vm)
	if !is {
		return api.NotFound("VM", vm)
	}
	// The disk of a pending attachment may exist already: on this host from before a restart, or on another host from before a failover.
	pending, _ := v.PendingChange()
	again := pending.New && volume.Parse(pending.Disk).Address() == job.Create
	if _, here := fl.storage.diskFiles(vm).Disks[job.Create]; job.Create != "" && !(again && here) {
		if _, valid := volume.ReplicatedAt(job.Create); !valid || !again && len(observe.HoldersOf(s, job.Create)) > 0 {
			return api.Refuse("%q is not the address for a new disk", job.Create)
		}
		if err := specs.CheckReplicatedSize(job.Bytes); err != nil {
			return err
		}
		if err := fl.storage.writeReplicated(vm, job.Create, job.Bytes); err != nil {
			return err
		}
	}
	if job.Adopt {
		fork := registry.Fork{Claims: fl.storage.diskFiles(vm).LastClaims(), Foreign: s.IsForeign(v, fl.records.Self())}
		if err := c.AddFork(ctx, s, v, fork); err != nil {
			return err
		}
		if _, err := fl.takeEpoch(ctx, v, processes.NewToken(), func(*registry.Snapshot) (bool, error) { return true, nil }); err != nil {
			return err
		}
	}
	fl.storage.awaitReport(ctx, vm)
	return nil
}

// awaitReport waits until etcd knows this host's copies of a VM's disks as they are now, so that the
// operator's next command finds them.
func (sg *Storage) awaitReport(ctx context.Context, vm string) {
	ctx, cancel := context.WithTimeout(ctx, local.FindTime)
	defer cancel()
	sg.local.Kick()
	_ = sg.records.Retry(ctx, func(_ *etcd.Client, s *registry.Snapshot) error {
		here, told := sg.diskFiles(vm), s.Storage[sg.records.Self()].VMs[vm]
		if len(here.Disks) > 0 && (len(here.Disks) != len(told.Disks) || !slices.Equal(here.Claims, told.Claims)) {
			return etcd.ErrChanged
		}
		return nil
	})
}

// StartStale starts a VM from a host's stale copies, or says what that would lose. It first calls branchOff if the copies are newer than the records.
func (dr *Drives) StartStale(ctx context.Context, name string, q client.StaleStartRequest, branchOff func(context.Context) error) (client.StaleStart, error) {
	c, s, v, err := dr.records.LoadVM(ctx, name)
	if err != nil {
		return client.StaleStart{}, err
	}
	if err := staleStartable(s, v, q.Host); err != nil {
		return client.StaleStart{}, err
	}
	loss := lossOf(s, v, q.Host)
	if !q.AcceptLoss {
		return client.StaleStart{}, api.Failf(http.StatusConflict, "%s. Add --yes to accept that", loss)
	}
	if marked := s.Storage[q.Host].VMs[v.Name].LastClaims(); len(marked) > 0 && marked[0].Epoch > s.Claims[v.Name].Epoch {
		if err := branchOff(ctx); err != nil {
			return client.StaleStart{}, err
		}
	}
	if err := dr.filler.DiskJobAt(ctx, s, q.Host, v.Name, DiskJob{Adopt: true}); err != nil {
		return client.StaleStart{}, err
	}
	dr.records.RecordRequest(ctx, c, v.Name, s.Claims[v.Name].Epoch, "start from a stale copy: %s", loss)
	_, err = dr.records.Change(ctx, v.Name, func(v *registry.VM) { v.Power, v.Asked, v.GenerationID = true, v.Revision, uuid.New().String() })
	return client.StaleStart{Loss: loss}, err
}

// staleStartable returns the reason why a VM can't be started from a host's stale copies, or nil.
func staleStartable(s *registry.Snapshot, v registry.VM, host string) error {
	disks := v.Spec.ReplicatedDisks()
	_, known := s.Node(host)
	_, up := s.Alive[host]
	current, in := observe.UpHosts(s, observe.CurrentHosts(s, v)), observe.InstanceOf(s, v)
	switch {
	case len(disks) == 0:
		return api.Refuse("%s has no replicated disks, so none can be stale: leave out --from-stale", v.Name)
	case !known:
		return api.NotFound("node", host)
	case !up:
		return api.Refuse("%s is down: choose a host that is up; tandem ft status %s lists the copies", host, v.Name)
	case len(current) > 0:
		return api.Refuse("the copy on %s is current, so the VM can start without losing data: leave out --from-stale", current[0])
	case !s.Storage[host].VMs[v.Name].HasAll(disks):
		return api.Refuse("%s has no copy of some disks of %s: choose another host, or detach those disks; tandem disk list shows them", host, v.Name)
	case !observe.HasEnded(s, v, host, ""):
		silent := in.Primary.Host
		if at := slices.IndexFunc(in.Copies(), func(c cluster.Copy) bool { return observe.MayRun(s, c) }); at >= 0 {
			silent = in.Copies()[at].Host
		}
		return api.Refuse("%s may still be running on %s, and two copies would answer at one address. %s. If you accept that, make sure that %s is off, run 'tandem cluster dead %s', and try again",
			v.Name, silent, lossOf(s, v, host), silent, silent)
	}
	return observe.CheckStartable(s, v)
}

// lossOf tells an operator what a start from a host's stale copies loses.
func lossOf(s *registry.Snapshot, v registry.VM, host string) string {
	files := s.Storage[host].VMs[v.Name]
	written := observe.WrittenAt(files.Written)
	text := "The copy on " + host + " was last written at " + written + ": everything that " + v.Name + " wrote after that is lost"
	if files.Incomplete {
		text = "The copy on " + host + " was still being resynchronized at " + written + ": it mixes old and new blocks, so its file systems may be damaged and any data may be lost"
	}
	return text + ". A newer copy is set aside when its host returns"
}

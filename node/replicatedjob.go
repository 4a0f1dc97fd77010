// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"time"

	"tandem/api"
	"tandem/cluster"
	"tandem/etcd"
	"tandem/host/site"
	"tandem/registry"
)

// diskJob is work on replicated disks that one certain host must do, in this order.
type diskJob struct {
	Create string `json:"create,omitempty"` // make an empty disk with this address
	Bytes  uint64 `json:"bytes,omitempty"`  // and this size
	// Adopt makes the host's copies the only current ones, by taking an epoch of a VM that is off.
	Adopt bool `json:"adopt,omitempty"`
	// Snapshot is the number of a snapshot to begin of a VM that is off.
	Snapshot uint64 `json:"snapshot,omitempty"`
}

// diskJobAt has a host do a job.
func (n *Node) diskJobAt(ctx context.Context, s *registry.Snapshot, host, vm string, job diskJob) error {
	if host == n.set.Name {
		return n.diskJobHere(ctx, vm, job)
	}
	peer, _ := s.Node(host)
	if _, can := s.Storage[host]; !can {
		return refuse("%s runs an older tandem, which does not support replicated disks: upgrade it first", host)
	}
	by := n.peerClient(peer, orderTime)
	defer by.CloseIdleConnections()
	return n.askPeer(ctx, by, peer, "POST", "vms/"+url.PathEscape(vm)+"/disk-job", job, nil)
}

func (n *Node) postDiskJobHere(r *http.Request) (any, error) {
	job, err := api.Read[diskJob](r)
	if err != nil {
		return nil, err
	}
	return struct{}{}, n.diskJobHere(r.Context(), r.PathValue("name"), job)
}

func (n *Node) diskJobHere(ctx context.Context, vm string, job diskJob) error {
	_, s, err := n.look(ctx)
	if err != nil {
		return err
	}
	v, is := s.VM(vm)
	if !is {
		return missing("VM", vm)
	}
	if p, err := n.primaryHere(vm); err == nil && !p.DiskDir {
		return refuse("the primary of %s was started by an older tandem, which does not support replicated disks: move it with tandem migrate, then try again", vm)
	}
	if job.Create != "" {
		if !site.IsReplicated(job.Create) || len(holdersOf(s, job.Create)) > 0 {
			return refuse("%q is not the address for a new disk", job.Create)
		}
		if err := checkReplicatedSize(job.Bytes); err != nil {
			return err
		}
		if err := n.writeReplicated(vm, job.Create, job.Bytes, nil); err != nil {
			return err
		}
	}
	if job.Adopt {
		if _, err := n.take(ctx, v, newToken(), func(*registry.Snapshot) (bool, error) { return true, nil }); err != nil {
			return err
		}
	}
	if job.Snapshot != 0 {
		return n.snapshotOff(ctx, s, v, job.Snapshot)
	}
	n.awaitReport(ctx, vm)
	return nil
}

// awaitReport waits until etcd knows this host's copies of a VM's disks as they are now, so that the
// operator's next command finds them.
func (n *Node) awaitReport(ctx context.Context, vm string) {
	ctx, cancel := context.WithTimeout(ctx, findTime)
	defer cancel()
	n.kick()
	_ = n.retry(ctx, func(_ *etcd.Client, s *registry.Snapshot) error {
		here, told := n.diskFiles(vm), s.Storage[n.set.Name].VMs[vm]
		if len(here.Disks) > 0 && (len(here.Disks) != len(told.Disks) || !slices.Equal(here.Claims, told.Claims)) {
			return etcd.ErrChanged
		}
		return nil
	})
}

// StaleStartRequest starts a VM from a copy of its replicated disks that is not current.
type StaleStartRequest struct {
	Host       string `json:"host"`
	AcceptLoss bool   `json:"accept_loss,omitempty"` // without it, the answer says what would be lost
}

// StaleStart is the answer.
type StaleStart struct {
	Loss string `json:"loss"` // for people
}

func (n *Node) postStaleStart(r *http.Request) (any, error) {
	q, c, s, v, err := askedOf[StaleStartRequest](n, r)
	if err != nil {
		return nil, err
	}
	if err := staleStartable(s, v, q.Host); err != nil {
		return nil, err
	}
	loss := lossOf(s, v, q.Host)
	if !q.AcceptLoss {
		return nil, api.Failf(http.StatusConflict, "%s. Add --yes to accept that", loss)
	}
	if err := n.diskJobAt(r.Context(), s, q.Host, v.Name, diskJob{Adopt: true}); err != nil {
		return nil, err
	}
	n.asked(r, c, v.Name, s.Claims[v.Name].Epoch, "start from a stale copy: %s", loss)
	_, err = n.change(r.Context(), v.Name, func(v *registry.VM) { v.Power, v.Asked = true, v.Revision })
	return StaleStart{loss}, err
}

// staleStartable says why a VM can't be started from a host's stale copies.
func staleStartable(s *registry.Snapshot, v registry.VM, host string) error {
	disks := replicatedDisks(v.Spec)
	_, known := s.Node(host)
	_, up := s.Alive[host]
	current, in := upHosts(s, currentHosts(s, v)), instanceOf(s, v)
	switch {
	case len(disks) == 0:
		return refuse("%s has no replicated disks, so none can be stale: leave out --from-stale", v.Name)
	case !known:
		return missing("node", host)
	case !up:
		return refuse("%s is down: choose a host that is up; tandem ft status %s lists the copies", host, v.Name)
	case len(current) > 0:
		return refuse("the copy on %s is current, so the VM can start without losing data: leave out --from-stale", current[0])
	case !s.Storage[host].VMs[v.Name].HasAll(disks):
		return refuse("%s has no copy of some disks of %s: choose another host, or detach those disks; tandem disk list shows them", host, v.Name)
	case !hasEnded(s, v, host, ""):
		silent := in.Primary.Host
		if at := slices.IndexFunc(in.Copies(), func(c cluster.Copy) bool { return mayRun(s, c) }); at >= 0 {
			silent = in.Copies()[at].Host
		}
		return refuse("%s may still be running on %s, and two copies would answer at one address. %s. If you accept that, make sure that %s is off, run 'tandem cluster dead %s', and try again",
			v.Name, silent, lossOf(s, v, host), silent, silent)
	}
	return unfit(s, v)
}

// lossOf tells an operator what a start from a host's stale copies loses.
func lossOf(s *registry.Snapshot, v registry.VM, host string) string {
	files := s.Storage[host].VMs[v.Name]
	written := files.Written.Local().Format(time.DateTime + " MST")
	text := "The copy on " + host + " was last written at " + written + ": everything that " + v.Name + " wrote after that is lost"
	if files.Incomplete {
		text = "The copy on " + host + " was still being resynchronized at " + written + ": it mixes old and new blocks, so its file systems may be damaged and any data may be lost"
	}
	return text + ", and a newer copy is overwritten when its host returns"
}

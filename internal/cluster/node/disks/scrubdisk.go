// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/specs"
	"tandem/internal/core/world"
	"tandem/internal/host"
	"tandem/internal/host/volume"
	"tandem/internal/services/filedisk"
)

const (
	// sealBatch is how many pieces get their missing checksums at once.
	sealBatch = 256
	// maxFindings bounds the damaged pieces of a disk whose content is remembered.
	maxFindings = 64
)

// scrubDisk verifies this host's copy of an idle disk, adds the checksums that it lacks, and repairs it from the other hosts' copies.
func (sg *Storage) scrubDisk(ctx context.Context, it item, rate uint64) (client.Damage, error) {
	d, err := sg.openIdle(it)
	if err != nil {
		return client.Damage{}, err
	}
	defer d.Close()
	before := sg.scrubbed.change(it, func(*scrubbed) {})
	d.Recall(before.findingsFor(sg.changed(it)))
	others := newComparison(sg.records.Newest(), it, sg.records.Self())
	var found, left filedisk.Damage
	var findings []filedisk.Finding
	for off, pace := uint64(0), newPacer(ctx, rate); off < d.Size(); {
		s, err := d.Scan(off)
		if found.Add(s.Damage); err == nil && s.Sectors > 0 {
			s, err = sg.repairPiece(ctx, it, d, s)
		}
		if err == nil && s.Unsealed() {
			others.accept(d, s, func(peer client.Node) ([]byte, error) { return sg.fetchPiece(ctx, peer, it, s) })
		}
		if err == nil && (d.Unsealed() >= sealBatch || d.Unsealed() > 0 && s.Next >= d.Size()) {
			err = sg.whileIdle(it, d.Seal)
		}
		if err := cmp.Or(ctx.Err(), err); err != nil {
			return client.Damage{}, err
		}
		if left.Add(s.Damage); s.Sectors > 0 && len(findings) < maxFindings {
			findings = append(findings, s.Finding)
		}
		pace(s.Read)
		off = s.Next
	}
	sg.scrubbed.change(it, func(r *scrubbed) { r.Findings = findings })
	switch was := before.Damage; {
	case left.Sectors > 0:
		return client.Damage{Sectors: left.Sectors, FirstByte: left.First, Detail: "no other host that is up has the right data"}, nil
	case before.isDamaged() && found.Sectors < was.Sectors && others.unconfirmed:
		return client.Damage{Sectors: was.Sectors, FirstByte: was.FirstByte, Detail: "it has lost its checksums, and no other host that is up confirms its data"}, nil
	}
	return client.Damage{Repaired: found.Sectors > 0, Sectors: found.Sectors, FirstByte: found.First}, nil
}

// findingsFor returns the findings that still count for a disk whose file was last changed at some time. If it was written since, zeros may
// be right, because a restore or a discard leaves them without checksums.
func (r scrubbed) findingsFor(changed time.Time) []filedisk.Finding {
	list := slices.Clone(r.Findings)
	for i := range list {
		if !changed.Equal(r.Changed) {
			list[i] = list[i].WithoutZeros()
		}
	}
	return list
}

// currentPeers returns the other hosts whose copies of a disk are not known to be stale or lost.
func currentPeers(s *registry.Snapshot, it item, self string) []client.Node {
	v, _ := s.VM(it.VM)
	detached, isDetached := specs.DetachedDisk(v, it.Name)
	return slices.DeleteFunc(slices.Clone(s.Nodes), func(h client.Node) bool {
		switch _, has := s.Storage[h.Name].VMs[it.VM].Disks[it.Name]; {
		case !has, h.Name == self, h.Dead != "":
			return true
		case isDetached:
			return !slices.Contains(detached.Hosts, h.Name)
		}
		return slices.Contains(v.Spec.ReplicatedDisks(), it.Name) && !slices.Contains(observe.CurrentHosts(s, v), h.Name)
	})
}

// comparison decides which sectors of a disk get the checksums that they lack: those that a current peer has too, or all if there is no such peer.
type comparison struct {
	alone       bool
	peers       []client.Node // that are up, and have answered so far
	unconfirmed bool          // a sector has got no checksum
}

func newComparison(s *registry.Snapshot, it item, self string) *comparison {
	peers := currentPeers(s, it, self)
	return &comparison{alone: len(peers) == 0, peers: slices.DeleteFunc(peers, func(h client.Node) bool { _, up := s.Alive[h.Name]; return !up })}
}

func (c *comparison) accept(d *filedisk.Idle, s filedisk.Scanned, fetch func(client.Node) ([]byte, error)) {
	var copies [][]byte
	c.peers = slices.DeleteFunc(c.peers, func(peer client.Node) bool {
		data, err := fetch(peer)
		if err == nil {
			copies = append(copies, data)
		}
		return err != nil
	})
	all := d.Accept(s, func(at int, sector []byte) bool {
		return c.alone || slices.ContainsFunc(copies, func(data []byte) bool { return bytes.HasPrefix(data[at:], sector) })
	})
	c.unconfirmed = c.unconfirmed || !all
}

// openIdle opens a disk for a verification. One that has crashed or came from elsewhere is first opened as a VM would, which drops
// the checksums that can't be trusted.
func (sg *Storage) openIdle(it item) (*filedisk.Idle, error) {
	path := sg.pathOf(it)
	d, err := filedisk.OpenIdle(path)
	if !errors.Is(err, filedisk.ErrUnclosed) {
		return d, err
	}
	err = sg.whileIdle(it, func() error {
		return sg.changeCopy(it.VM, it.Name, func(world.Disk, <-chan struct{}) error { return nil })
	})
	if errors.Is(err, filedisk.ErrInUse) {
		err = filedisk.ErrChanging
	}
	if err != nil {
		return nil, err
	}
	return filedisk.OpenIdle(path)
}

// whileIdle changes the files of a disk, while no replica can start and find them locked.
func (sg *Storage) whileIdle(it item, change func() error) (err error) {
	sg.table.Exclusively(func() {
		if err = filedisk.ErrChanging; !sg.isInUse(sg.records.Newest(), it) {
			err = sg.local.OnDrive(change)
		}
	})
	return err
}

// repairPiece tries the other hosts' copies until a piece is sound, and returns what the drive holds then.
func (sg *Storage) repairPiece(ctx context.Context, it item, d *filedisk.Idle, s filedisk.Scanned) (_ filedisk.Scanned, err error) {
	view := sg.records.Newest()
	for _, peer := range sg.records.PeersUp(view) {
		if _, has := view.Storage[peer.Name].VMs[it.VM].Disks[it.Name]; !has || s.Sectors == 0 || err != nil {
			continue
		}
		if data, missed := sg.fetchPiece(ctx, peer, it, s); missed == nil {
			damaged := s
			if err = sg.whileIdle(it, func() error { return d.Repair(damaged, data) }); err == nil {
				s, err = d.Scan(s.Offset)
			}
		}
	}
	return s, err
}

func (sg *Storage) fetchPiece(ctx context.Context, peer client.Node, it item, s filedisk.Scanned) ([]byte, error) {
	query := url.Values{"disk": {it.Name}, "offset": {strconv.FormatUint(s.Offset, 10)}}
	body, err := sg.peers.GetFromPeer(ctx, peer, "vms/"+url.PathEscape(it.VM)+"/disk-piece?"+query.Encode())
	if err != nil {
		return nil, err
	}
	defer body.Close()
	data := make([]byte, s.Read)
	_, err = io.ReadFull(body, data)
	return data, err
}

// ServeDiskPiece sends a piece of this host's copy of a disk as it is. The receiver takes only what matches its own checksums, or compares it with its own data.
func (sg *Storage) ServeDiskPiece(w http.ResponseWriter, r *http.Request) {
	vm, disk := r.PathValue("name"), r.URL.Query().Get("disk")
	off, err := strconv.ParseUint(r.URL.Query().Get("offset"), 10, 62)
	if _, valid := volume.ReplicatedAt(disk); err != nil || !etcd.ValidName(vm) || !valid {
		api.Tell(w, api.Refuse("this is not a piece of a replicated disk"))
		return
	}
	f, err := host.OpenPlain(sg.local.DiskDir(vm).Resolve(disk))
	if err != nil {
		api.Tell(w, err)
		return
	}
	defer f.Close()
	_, _ = io.Copy(w, io.NewSectionReader(f, int64(off), filedisk.PieceSize)) // the receiver notices a short answer
}

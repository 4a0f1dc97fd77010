// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/core/world"
	"tandem/internal/host"
	"tandem/internal/host/site"
	"tandem/internal/services/filedisk"
)

// sealBatch is how many pieces get their missing checksums at once.
const sealBatch = 256

// scrubDisk verifies this host's copy of an idle disk, adds the checksums that it lacks, and repairs it from the other hosts' copies.
func (sg *Storage) scrubDisk(ctx context.Context, it item, rate uint64) (client.Damage, error) {
	d, err := sg.openIdle(it)
	if err != nil {
		return client.Damage{}, err
	}
	defer d.Close()
	var found, left filedisk.Damage
	for off, pace := uint64(0), newPacer(ctx, rate); off < d.Size(); {
		s, err := d.Scan(off)
		if found.Add(s.Damage); err == nil && s.Sectors > 0 {
			s, err = sg.repairPiece(ctx, it, d, s)
		}
		if err == nil && (d.Unsealed() >= sealBatch || d.Unsealed() > 0 && s.Next >= d.Size()) {
			err = sg.whileIdle(it, d.Seal)
		}
		if err := cmp.Or(ctx.Err(), err); err != nil {
			return client.Damage{}, err
		}
		left.Add(s.Damage)
		pace(s.Read)
		off = s.Next
	}
	if left.Sectors > 0 {
		return client.Damage{Sectors: left.Sectors, FirstByte: left.First, Detail: "no other host that is up has the right data"}, nil
	}
	return client.Damage{Repaired: found.Sectors > 0, Sectors: found.Sectors, FirstByte: found.First}, nil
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

// ServeDiskPiece sends a piece of this host's copy of a disk as it is. The receiver takes only what matches its own checksums.
func (sg *Storage) ServeDiskPiece(w http.ResponseWriter, r *http.Request) {
	vm, disk := r.PathValue("name"), r.URL.Query().Get("disk")
	off, err := strconv.ParseUint(r.URL.Query().Get("offset"), 10, 62)
	if err != nil || !etcd.ValidName(vm) || !site.IsReplicated(disk) {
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

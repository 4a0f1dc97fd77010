// SPDX-License-Identifier: Apache-2.0

package bootfiles

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"sort"
	"strconv"

	"tandem/client"
	"tandem/internal/base/steady"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host"
	"tandem/internal/host/snapshot"
	"tandem/internal/image"
)

// ImageSource opens the disk of the image that a VM's disk in a slot is filled from, on whichever host
// has it. Nothing is transferred before the first read.
func (bf *Finder) ImageSource(ctx context.Context, s *registry.Snapshot, name string, pins *client.Pins, slot int) (snapshot.Source, error) {
	if pins == nil {
		pins = &client.Pins{}
	}
	if pins.DiskHost == "" || pins.DiskHost == bf.records.Self() {
		path, err := bf.localImageDisk(name, pins.Image, slot)
		if err != nil {
			return nil, err
		}
		return snapshot.OpenImage(path)
	}
	peer, known := s.Node(pins.DiskHost)
	if !known {
		return nil, fmt.Errorf("the disk of the image %s is on %s, which has left the cluster", name, pins.DiskHost)
	}
	size := pinnedDisk(pins, slot)
	query := url.Values{"image": {name}, "manifest": {pins.Image}, "size": {fmt.Sprint(size)}, "slot": {fmt.Sprint(slot)}}
	return &peerDisk{host: peer.Name, size: size, get: func(route string, from uint64) (io.ReadCloser, error) {
		return bf.peers.GetFromPeer(ctx, peer, fmt.Sprintf("images/%s?%s&from=%d", route, query.Encode(), from))
	}}, nil
}

// ImageVersion returns a text that changes whenever the disk that ImageSource opens does. It is empty if the image is on a host that can't tell.
func (bf *Finder) ImageVersion(ctx context.Context, s *registry.Snapshot, name string, pins *client.Pins, slot int) (version string, err error) {
	pins = cmp.Or(pins, &client.Pins{})
	query := url.Values{"image": {name}, "manifest": {pins.Image}, "slot": {fmt.Sprint(slot)}}
	if pins.DiskHost == "" || pins.DiskHost == bf.records.Self() {
		return bf.ImageVersionHere(ctx, query)
	}
	peer, _ := s.Node(pins.DiskHost) // ImageSource reports a host that has left
	if err = bf.peers.AskPeer(ctx, peer, discTime, "GET", "images/disk-version?"+query.Encode(), nil, &version); client.Missing(err) {
		return "", nil
	}
	return version, err
}

// ImageVersionHere is ImageVersion for an image of this host.
func (bf *Finder) ImageVersionHere(ctx context.Context, query url.Values) (string, error) {
	slot, _ := strconv.Atoi(query.Get("slot")) // The default is the first disk.
	path, err := bf.localImageDisk(query.Get("image"), query.Get("manifest"), slot)
	if err != nil {
		return "", api.Refuse("%w", err)
	}
	stamp, err := steady.Take(ctx, path)
	return stamp.String(), err
}

// localImageDisk returns the path of the disk of an image on this host. Its manifest must have the
// hash manifest, unless that is empty.
func (bf *Finder) localImageDisk(name, manifest string, slot int) (string, error) {
	img, err := bf.local.ImageStore().Open(name)
	if err != nil {
		return "", err
	}
	if sum, err := image.ManifestSum(img.Dir); manifest != "" && (err != nil || sum != manifest) {
		return "", fmt.Errorf("the image %s on %s differs from the one that the VM was created with: create the VM again", name, bf.records.Self())
	}
	disks := append([]string{img.Disk}, img.MoreDisks...)
	if slot < 0 || slot >= len(disks) {
		return "", fmt.Errorf("the image %s has no disk %d", name, slot)
	}
	return disks[slot], nil
}

// withImageDisk opens the image disk that another host asks for. No guest can write to it while use runs.
func (bf *Finder) withImageDisk(query url.Values, use func(f *os.File, size uint64)) error {
	slot, _ := strconv.Atoi(query.Get("slot")) // The default is the first disk.
	path, err := bf.localImageDisk(query.Get("image"), query.Get("manifest"), slot)
	if err != nil {
		return api.Refuse("%w", err)
	}
	locked, err := snapshot.OpenImage(path)
	if err != nil {
		return api.Refuse("%w", err)
	}
	defer locked.Close()
	if fmt.Sprint(locked.Size()) != query.Get("size") {
		return api.Refuse("the disk of the image %s has changed its size: create the VM again", query.Get("image"))
	}
	f, err := host.OpenPlain(path)
	if err != nil {
		return err
	}
	defer f.Close()
	use(f, locked.Size())
	return nil
}

// ServeImageDisk sends the disk of an image as a sparse stream.
func (bf *Finder) ServeImageDisk(w http.ResponseWriter, r *http.Request) {
	from, err := strconv.ParseUint(r.URL.Query().Get("from"), 10, 63)
	if err != nil {
		api.Tell(w, api.Refuse("from: %w", err))
		return
	}
	err = bf.withImageDisk(r.URL.Query(), func(f *os.File, size uint64) {
		// A receiver may hang up once it has the last data, so an error here need not be a failure.
		if err := image.SendDisk(peers.StallWriter{W: w}, f, from, size); err != nil {
			bf.local.Log.Info("the disk of an image was not sent completely", "path", f.Name(), "to", r.RemoteAddr, "err", err)
		}
	})
	if err != nil {
		api.Tell(w, err)
	}
}

// maxRanges keeps the list of a disk's data ranges below peers.MaxAnswer.
const maxRanges = 1 << 18

// ImageRanges returns the parts of an image's disk that are not holes.
func (bf *Finder) ImageRanges(_ context.Context, query url.Values) ([][2]uint64, error) {
	ranges := [][2]uint64{}
	err := bf.withImageDisk(query, func(f *os.File, size uint64) { ranges = append(ranges, image.DataRanges(f, size, maxRanges)...) })
	return ranges, err
}

// peerDisk is the disk of an image on another host. Reading it front to back takes one request.
type peerDisk struct {
	host string
	size uint64
	get  func(route string, from uint64) (io.ReadCloser, error)

	ranges [][2]uint64 // that have data; nil until they are asked for
	body   io.Closer
	stream *image.DiskReceiver
	at     uint64 // the stream can't go back before this offset
}

func (d *peerDisk) Size() uint64 { return d.size }

// NextData returns the first range from off on that is not a hole. If there is none, start and end are the disk's size.
func (d *peerDisk) NextData(off uint64) (start, end uint64, err error) {
	if d.ranges == nil {
		body, err := d.get("disk-ranges", 0)
		if err == nil {
			err = json.NewDecoder(io.LimitReader(body, peers.MaxAnswer)).Decode(&d.ranges)
			body.Close()
		}
		if err != nil {
			return 0, 0, fmt.Errorf("from %s: %w", d.host, err)
		}
	}
	i := sort.Search(len(d.ranges), func(i int) bool { return d.ranges[i][1] > off })
	if i == len(d.ranges) {
		return d.size, d.size, nil
	}
	start, end = max(off, d.ranges[i][0]), d.ranges[i][1]
	if start >= end || end > d.size {
		return 0, 0, fmt.Errorf("%s reports data from %d to %d on a disk of %d bytes", d.host, start, end, d.size)
	}
	return start, end, nil
}

func (d *peerDisk) ReadAt(b []byte, off uint64) error {
	err := d.seek(off)
	if err == nil {
		err = d.stream.ReadAt(b, off)
	}
	if err != nil {
		d.Close()
		return fmt.Errorf("from %s: %w", d.host, err)
	}
	d.at = off + uint64(len(b))
	return nil
}

// seek makes sure that the stream is open and has not passed an offset.
func (d *peerDisk) seek(off uint64) error {
	if d.stream == nil || off < d.at {
		d.Close()
		body, err := d.get("disk", off)
		if err != nil {
			return err
		}
		d.body, d.stream = body, image.ReceiveDisk(body, d.size)
	}
	d.at = off
	return nil
}

func (d *peerDisk) Close() error {
	if d.stream == nil {
		return nil
	}
	d.stream = nil
	return d.body.Close()
}

// ImageDisk returns the size of a disk of a VM's image in bytes, or 0 if there is none.
func (bf *Finder) ImageDisk(s vmspec.Spec, slot int) (uint64, error) {
	if s.Image == "" {
		return 0, nil
	}
	pins := s.Pins
	if pins == nil {
		pins = &client.Pins{}
	}
	if pins.DiskHost != "" {
		return pinnedDisk(pins, slot), nil
	}
	// No host that runs VMs has reported the disk. The image may have none, or this host is a witness.
	img, err := bf.local.ImageStore().OpenBoot(s.Image)
	if err != nil && pins.Image != "" {
		img, err = image.OpenBoot(bf.cache.BootCache().ImageDir(pins.Image))
	}
	if slot > 0 && (err != nil || slot > len(img.Manifest.Hardware.MoreDisks)) {
		return 0, nil
	}
	if err != nil || img.Manifest.DiskSize == 0 {
		return 0, err
	}
	path, err := bf.localImageDisk(s.Image, pins.Image, slot)
	if err != nil {
		return 0, fmt.Errorf("no host that is up has the disk of the image %s: %w", s.Image, err)
	}
	st, err := os.Stat(path)
	if err != nil {
		return 0, err
	}
	return uint64(st.Size()), nil
}

// imageFor reports whether a VM's image has data for the new disk in a slot. It fails if that data does not fit.
func (bf *Finder) imageFor(s vmspec.Spec, slot int) (fill bool, err error) {
	size, err := bf.ImageDisk(s, slot)
	if err != nil || size == 0 {
		return false, err
	}
	if s.Disks[slot].Size < size {
		return false, fmt.Errorf("a disk of %d MiB is too small for the image %s, whose disk has %d MiB: give --disk-size %dM or more", s.Disks[slot].Size>>20, s.Image, size>>20, (size+1<<20-1)>>20)
	}
	return true, nil
}

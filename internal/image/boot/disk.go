// SPDX-License-Identifier: Apache-2.0

package boot

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"tandem/internal/image/btrfs"
	"tandem/internal/image/ext4"
	"tandem/internal/image/fat"
	"tandem/internal/image/lvm"
	"tandem/internal/image/part"
	"tandem/internal/image/tree"
	"tandem/internal/image/xfs"
)

// fileSystem is what all readers offer.
type fileSystem interface {
	ReadFile(name string, limit int64) ([]byte, error)
	ReadDir(name string) ([]string, error)
}

// volume is a file system with the names that GRUB has for its device, the best first.
type volume struct {
	fileSystem
	device      io.ReaderAt
	names       []string
	kind, id    string // of partition
	partLabel   string
	format      string
	uuid, label string
	mirrored    bool // it is one half of a software RAID
}

func (v *volume) name() string   { return v.names[0] }
func (v *volume) String() string { return v.format + " on " + v.names[0] }

// disk is a disk's file systems.
type disk struct {
	volumes []*volume
	others  []string // what else is there
	caveat  string   // see addCaveat

	incomplete []string // logical volumes that need another disk, as group/volume
}

// place is a range of the disk, or a logical volume.
type place struct {
	io.ReaderAt
	size  int64
	names []string

	kind, id  string // of partition
	partLabel string
}

const btrfsFormat = "Btrfs"

func openDisk(dev io.ReaderAt, size int64) (*disk, error) {
	places, err := partitions(dev, size)
	if err != nil {
		return nil, err
	}
	d := &disk{}
	for _, p := range append(places, d.logicalVolumes(places)...) {
		d.open(p)
	}
	return d, nil
}

// partitions returns those of a disk, or the whole disk if it has none.
func partitions(dev io.ReaderAt, size int64) ([]place, error) {
	parts, err := part.Read(dev, size)
	if err != nil && !errors.Is(err, part.ErrNone) {
		return nil, err
	}
	places := []place{{ReaderAt: dev, size: size, names: []string{"hd0"}}}
	for _, p := range parts {
		table := "gpt"
		if len(p.Type) == 2 {
			table = "msdos"
		}
		places = append(places, place{io.NewSectionReader(dev, p.Start, p.Size), p.Size, []string{fmt.Sprintf("hd0,%s%d", table, p.Number), fmt.Sprintf("hd0,%d", p.Number)}, p.Type, p.ID, p.Name})
	}
	if len(parts) > 0 {
		places = places[1:]
	}
	return places, nil
}

// logicalVolumes returns those that can be read from some partitions, and notes the others.
func (d *disk) logicalVolumes(on []place) (places []place) {
	var physical []lvm.Part
	for _, p := range on {
		physical = append(physical, lvm.Part{ReaderAt: p, Size: p.size})
	}
	for _, v := range lvm.Read(physical) {
		hyphens := strings.NewReplacer("-", "--")
		name := "lvm/" + hyphens.Replace(v.Group) + "-" + hyphens.Replace(v.Name)
		if errors.Is(v.Problem, lvm.ErrElsewhere) {
			d.incomplete = append(d.incomplete, v.Group+"/"+v.Name)
		}
		if v.Problem != nil {
			d.others = append(d.others, fmt.Sprintf("%s: %v", name, v.Problem))
			continue
		}
		places = append(places, place{ReaderAt: v, size: v.Size, names: []string{name, "lvmid/" + v.GroupID + "/" + v.ID}})
	}
	return places
}

// open adds a file system if there is one.
func (d *disk) open(p place) {
	v := &volume{device: p, names: p.names, kind: p.kind, id: p.id, partLabel: p.partLabel, mirrored: endsInRAID(p)}
	if fs, err := ext4.OpenReader(p, p.size); err == nil {
		v.fileSystem, v.format, v.uuid, v.label = fs, "ext4", uuid(fs.UUID), fs.Label
	} else if fs, err := xfs.Open(p, p.size); err == nil {
		v.fileSystem, v.format, v.uuid, v.label = fs, "XFS", uuid(fs.UUID), fs.Label
	} else if fs, err := btrfs.Open(p, p.size); err == nil {
		v.fileSystem, v.format, v.uuid, v.label = fs, btrfsFormat, uuid(fs.UUID), fs.Label
		if standard, differs := fs.Default(); differs {
			v.fileSystem = either{fs, standard}
		}
	} else if fs, err := fat.Open(p, p.size); err == nil {
		v.fileSystem, v.format, v.uuid, v.label = fs, "FAT", fmt.Sprintf("%04x-%04x", fs.ID>>16, fs.ID&0xffff), fs.Label
	} else {
		d.others = append(d.others, p.names[0]+": "+cmp.Or(FormatOf(p).Name, "no supported file system"))
		return
	}
	d.volumes = append(d.volumes, v)
}

func uuid(b [16]byte) string {
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}

// seen says what the disk has.
func (d *disk) seen() string {
	var list []string
	for _, v := range d.volumes {
		list = append(list, v.String())
	}
	if list = append(list, d.others...); len(list) == 0 {
		return "the disk is empty"
	}
	return strings.Join(list, "; ")
}

// device finds a volume by a name of GRUB's, with or without parentheses.
func (d *disk) device(name string) *volume {
	name = strings.TrimSuffix(strings.TrimPrefix(name, "("), ")")
	for _, v := range d.volumes {
		if slices.Contains(v.names, name) {
			return v
		}
	}
	return nil
}

// search finds a volume as GRUB's command does.
func (d *disk) search(way, what string) *volume {
	for _, v := range d.volumes {
		switch way {
		case "--fs-uuid", "-u":
			if strings.EqualFold(v.uuid, what) {
				return v
			}
		case "--label", "-l", "--fs-label":
			if v.label == what && what != "" {
				return v
			}
		default:
			if v.exists(path.Join("/", what)) {
				return v
			}
		}
	}
	return nil
}

// either looks in one file system and then in another: paths of a Btrfs begin at its top or, as openSUSE's GRUB
// has it, at the subvolume that is mounted.
type either [2]fileSystem

func (e either) ReadFile(name string, limit int64) ([]byte, error) {
	b, err := e[0].ReadFile(name, limit)
	if errors.Is(err, tree.ErrNotExist) {
		return e[1].ReadFile(name, limit)
	}
	return b, err
}

func (e either) ReadDir(name string) ([]string, error) {
	one, err := e[0].ReadDir(name)
	two, err2 := e[1].ReadDir(name)
	if err != nil && err2 != nil {
		return nil, err
	}
	list := slices.Concat(one, two)
	slices.Sort(list)
	return slices.Compact(list), nil
}

// cache keeps what was read last: a disk may be far away, and file systems are read in small pieces.
type cache struct {
	dev    io.ReaderAt
	blocks [cacheBlocks]struct {
		at   int64 // -1 for none
		data []byte
	}
}

const (
	cacheBlock  = 32 << 10
	cacheBlocks = 256
)

func newCache(dev io.ReaderAt) *cache {
	c := &cache{dev: dev}
	for i := range c.blocks {
		c.blocks[i].at = -1
	}
	return c
}

// ReadAt is io.ReaderAt's. What is larger than a block goes past the cache.
func (c *cache) ReadAt(b []byte, at int64) (n int, err error) {
	if len(b) > cacheBlock || at < 0 {
		return c.dev.ReadAt(b, at)
	}
	for n < len(b) {
		start := (at + int64(n)) / cacheBlock * cacheBlock
		s := &c.blocks[start/cacheBlock%cacheBlocks]
		if s.at != start {
			data := make([]byte, cacheBlock)
			have, err := c.dev.ReadAt(data, start)
			if err != nil && err != io.EOF {
				return n, err
			}
			s.at, s.data = start, data[:have]
		}
		in := int(at + int64(n) - start)
		if in >= len(s.data) {
			return n, io.EOF
		}
		n += copy(b[n:], s.data[in:])
	}
	return n, nil
}

// SPDX-License-Identifier: Apache-2.0

package volume

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"tandem/client"
	"tandem/internal/base/bytesize"
	"tandem/internal/machine/catalog"
	"tandem/internal/machine/event"
)

// Disk is a drive of a VM as --disk describes it: ADDRESS[,OPTION]... The zero Disk is an empty drive.
type Disk struct {
	Size uint64 // in bytes, as the VM's record has it; 0 if it is not known

	volume  Volume
	options Options
	text    string // the options as they were written, each after a comma
}

// Options are the options of a Disk. If one is repeated, its first value counts.
type Options struct {
	Bus         string         // empty if none was given
	Size        uint64         // in bytes; 0 if none was given
	Mode        event.DiskMode // of a file
	BackupReads bool           // a backup reads the disk itself (paper §4.2)
	ManyWriters bool           // VMs share the disk on purpose
	Direct      bool           // the host's page cache is bypassed
	Raw         bool           // a file is a disk whatever its first bytes look like
	FlushOne    bool           // a flush does not wait for the backup
	FlushWait   bool           // the guest itself waits for the backup's flush
}

// switches are the options that have a fixed choice of values.
var switches = map[string]func(*Options){
	"reads=log":       func(o *Options) { o.BackupReads = false },
	"reads=backup":    func(o *Options) { o.BackupReads = true },
	"mode=shared":     func(o *Options) { o.Mode = event.SharedDisk },
	"mode=replicated": func(o *Options) { o.Mode = max(o.Mode, event.ReplicatedDisk) },
	"flush=one":       func(o *Options) { o.FlushOne = true },
	"flush=both":      func(o *Options) { o.Mode = event.ReplicatedFlush },
	"flush=wait":      func(o *Options) { o.Mode, o.FlushWait = event.ReplicatedFlush, true },
	"io=cached":       func(*Options) {},
	"io=direct":       func(o *Options) { o.Direct = true },
	"format=raw":      func(o *Options) { o.Raw = true },
	"writers=one":     func(o *Options) { o.ManyWriters = false },
	"writers=many":    func(o *Options) { o.ManyWriters = true },
}

// set applies an option. It reports false if the text is no option, and so belongs to a path with a comma.
func (o *Options) set(option string) (isOption bool, err error) {
	switch name, value, _ := strings.Cut(option, "="); {
	case switches[option] != nil:
		switches[option](o)
	case slices.Contains([]string{"reads", "mode", "flush", "io", "format", "writers"}, name):
		err = errors.New("choose reads=log or backup, mode=shared or replicated, flush=one, both or wait, io=cached or direct, format=raw, writers=one or many")
	case name == "bus":
		o.Bus = value
		_, err = BusNamed(value)
	case name == "size":
		o.Size, err = bytesize.Parse(value)
	default:
		return false, nil
	}
	return true, err
}

// BusNamed returns the model of disk that a value of bus= stands for.
func BusNamed(name string) (catalog.Model, error) {
	model, ok := catalog.ModelNamed(catalog.DiskDevice, name)
	if !ok {
		return model, fmt.Errorf("%.40q is not a bus: choose virtio, nvme or sata", name)
	}
	return model, nil
}

// Parse reads a value of --disk. It keeps what it can read of a bad one, and the result prints as the same text.
func Parse[Text ~string](text Text) Disk {
	var d Disk
	address := string(text)
	for {
		rest, option, found := strings.CutLast(address, ",")
		if isOption, _ := d.options.set(option); !found || !isOption { // CheckOptions reports the error
			break
		}
		address = rest
	}
	d.volume, d.text = Of(address), string(text[len(address):])
	return d
}

// ParseAll reads several values of --disk.
func ParseAll[Text ~string](list []Text) (disks []Disk) {
	for _, text := range list {
		disks = append(disks, Parse(text))
	}
	return disks
}

// CheckOptions refuses an option that has a bad value.
func (d Disk) CheckOptions() error {
	for _, option := range strings.Split(d.text, ",") {
		if _, err := new(Options).set(option); err != nil {
			return err
		}
	}
	return nil
}

// CheckForCluster validates a disk of a cluster's VM, so that no VM is made that could never start. The addresses of a cluster contain no commas.
func (d Disk) CheckForCluster() error {
	parts := strings.Split(d.String(), ",")
	v := Of(parts[0])
	allowed, err := v.ClusterOptions()
	if err != nil {
		return err
	}
	for _, option := range parts[1:] {
		switch name, value, _ := strings.Cut(option, "="); {
		case name == "bus":
			if _, err := BusNamed(value); err != nil {
				return fmt.Errorf("disk %s: %w", d, err)
			}
		case v.Kind() == KindEmpty:
			return fmt.Errorf("disk %s: an empty drive has no option but bus=: leave out %s", d, option)
		case slices.Contains(allowed, option), name == "size" && IsShared(v):
		case IsShared(v) && slices.Contains([]string{"mode=replicated", "flush=both", "flush=wait"}, option):
			return fmt.Errorf("disk %s: %s does not apply to a shared disk: leave it out, or write --disk replicated for a copy on each host", d, option)
		default:
			return fmt.Errorf("disk %s: %q is not an option for this kind of disk: choose from size=SIZE, bus=BUS, %s", d, option, strings.Join(allowed, ", "))
		}
	}
	return nil
}

// Volume returns what the drive holds.
func (d Disk) Volume() Volume { return cmp.Or[Volume](d.volume, Empty{}) }

// Options returns the disk's options.
func (d Disk) Options() Options { return d.options }

// Address returns the disk without its options.
func (d Disk) Address() string { return d.Volume().Address() }

// String returns the disk as a value of --disk.
func (d Disk) String() string { return d.Address() + d.text }

// Text returns the disk as the API has it.
func (d Disk) Text() client.Disk { return client.Disk(d.String()) }

// IsEmpty reports whether this is a drive without a disk.
func (d Disk) IsEmpty() bool { return d.Volume().Kind() == KindEmpty }

// IsReplicated reports whether each host has its own copy of the disk, or will have.
func (d Disk) IsReplicated() bool { return d.Volume().Kind() == KindReplicated }

// IsNew reports whether the disk asks for a new replicated disk, which has no address yet.
func (d Disk) IsNew() bool { return d.volume == Replicated{} }

// InStore reports whether the disk is on an NBD server. Those are the only shared disks that tandem can create, enlarge and delete.
func (d Disk) InStore() bool { return d.Volume().Kind() == KindStore }

// HasManyWriters reports whether VMs share the disk on purpose.
func (d Disk) HasManyWriters() bool { return d.options.ManyWriters }

// Is reports whether two disks have the same volume, without resolving host names.
func (d Disk) Is(other Disk) bool { return d.Volume().Location() == other.Volume().Location() }

// Model returns the model of the device that the guest sees.
func (d Disk) Model() catalog.Model {
	model, _ := BusNamed(d.options.Bus) // CheckOptions reports the error
	return model
}

// At returns a disk with the same options and size on another volume.
func (d Disk) At(v Volume) Disk {
	d.volume = v
	return d
}

// OnBus returns the disk on a bus, unless it names its own.
func (d Disk) OnBus(bus string) Disk {
	if d.options.Bus == "" && bus != "" {
		d.options.Bus, d.text = bus, d.text+",bus="+bus
	}
	return d
}

// InPlaceOf returns the disk with a size, and on the bus of another unless it names its own.
func (d Disk) InPlaceOf(old Disk, size uint64) Disk {
	d.Size = size
	return d.OnBus(old.options.Bus)
}

// Without returns the disk without the option that has a name.
func (d Disk) Without(name string) Disk {
	kept := slices.DeleteFunc(strings.Split(d.text, ","), func(option string) bool { return strings.HasPrefix(option, name+"=") })
	rest := Parse(d.Address() + strings.Join(kept, ","))
	rest.Size = d.Size
	return rest
}

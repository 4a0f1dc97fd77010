// SPDX-License-Identifier: Apache-2.0

package vmdef

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Resource types of CIM_ResourceAllocationSettingData.
const (
	resourceCPU         = "3"
	resourceMemory      = "4"
	resourceEthernet    = "10"
	resourceDisk        = "17"
	resourceLogicalDisk = "31"
)

var ovfOmitted = map[string]string{"14": floppyDrive, "15": cdDrive, "16": cdDrive, "22": "the parallel port", "23": usbDevices, "35": soundCard}

func (m *Machine) readOVF(envelope *element) error {
	systems := envelope.find("virtualsystem")
	if len(systems) > 1 {
		return fmt.Errorf("it describes %d machines, and an image holds one", len(systems))
	}
	system := cmp.Or(first(systems), envelope.child("content"))
	hardware := first(system.find("virtualhardwaresection"))
	items := ovfItems(envelope, hardware)
	if max(len(items), len(envelope.find("file")), len(envelope.child("disksection").all("disk"))) > maxDevices {
		return errDevices
	}
	var disks []*element
	adapters := slices.DeleteFunc(system.child("machine", "hardware", "network").all("adapter"), func(a *element) bool { return !yes(a.attr("enabled")) })
	for _, item := range items {
		var err error
		switch kind, count := item.child("resourcetype").text(), item.child("virtualquantity").text(); kind {
		case resourceCPU:
			err = m.setCPUs(count)
		case resourceMemory:
			m.Memory, err = ovfQuantity("the memory", count, cmp.Or(item.child("allocationunits").text(), "MB"))
		case resourceEthernet:
			mac := item.child("address").text()
			if i := len(m.Cards); mac == "" && i < len(adapters) { // VirtualBox has it in a section of its own
				mac = adapters[i].attr("macaddress")
			}
			err = m.addCard(mac, item.child("connection").text(), "")
		case resourceDisk, resourceLogicalDisk:
			disks = append(disks, item)
		default:
			if what, ok := ovfOmitted[kind]; ok {
				m.omit("%s", what)
			} else if strings.HasSuffix(item.child("resourcesubtype").text(), "vtpm") {
				m.omit(tpm)
			}
		}
		if err != nil {
			return err
		}
	}
	if len(system.find("property")) > 0 {
		m.omit("the appliance's properties (the OVF environment)")
	}
	return cmp.Or(m.ovfPlatform(system, hardware), m.ovfDisks(envelope, m.sortOnBuses(disks, items)))
}

// ovfItems returns the devices of the default configuration (DSP0243 §9.8), without the ends of ranges.
func ovfItems(envelope, hardware *element) []*element {
	options := envelope.child("deploymentoptionsection").all("configuration")
	chosen := first(options)
	if i := slices.IndexFunc(options, func(c *element) bool { return yes(c.attr("default")) }); i >= 0 {
		chosen = options[i]
	}
	id := chosen.attr("id")
	return slices.DeleteFunc(hardware.all("item", "storageitem", "ethernetportitem"), func(item *element) bool {
		only, bound := strings.Fields(item.attr("configuration")), item.attr("bound")
		return bound == "min" || bound == "max" || len(only) > 0 && !slices.Contains(only, id)
	})
}

// sortOnBuses sorts disks by the kind and number of their controllers, and then by their addresses there.
func (m *Machine) sortOnBuses(disks, items []*element) []*element {
	value := func(e *element, name string) int64 { n, _ := number("", e.child(name).text()); return n }
	controllers, places := map[string]*element{}, map[*element][]int64{}
	for _, item := range items {
		controllers[item.child("instanceid").text()] = item
	}
	delete(controllers, "")
	for _, d := range disks {
		c := controllers[d.child("parent").text()]
		places[d] = []int64{value(c, "resourcetype"), value(c, "address"), value(d, "addressonparent")}
	}
	slices.SortStableFunc(disks, func(a, b *element) int { return slices.Compare(places[a], places[b]) })
	m.MixedBuses = len(disks) > 0 && places[disks[0]][0] != places[disks[len(disks)-1]][0]
	return disks
}

// ovfPlatform reads the firmware and the UUID, which only the extensions of VMware and VirtualBox have.
func (m *Machine) ovfPlatform(system, hardware *element) error {
	if system == nil {
		return nil
	}
	config := settings{}
	for _, c := range hardware.all("config", "extraconfig") {
		config[strings.ToLower(c.attr("key"))] = c.attr("value")
	}
	vbox := system.child("machine")
	err := m.vmwareFirmware(cmp.Or(config["firmware"], vbox.child("hardware", "firmware").attr("type")),
		cmp.Or(config["bootoptions.efisecurebootenabled"], config["uefi.secureboot.enabled"]))
	if err != nil {
		return err
	}
	if vbox != nil {
		return m.setUUID(cmp.Or(vbox.child("hardware").attr("uuid"), vbox.attr("uuid")), false)
	}
	return m.setUUID(cmp.Or(config["uuid"], config["uuid.bios"]), vmwareSwapsUUID(hardware.child("system", "virtualsystemtype").text()))
}

// ovfDisks follows each drive to its disk, and each disk to its file. Without drives it takes all disks, and
// without those all files that are named like disks.
func (m *Machine) ovfDisks(envelope *element, drives []*element) error {
	files, disks := envelope.child("references").all("file"), envelope.child("disksection").all("disk")
	byID := func(list []*element, attr, id string) *element {
		return first(slices.DeleteFunc(slices.Clone(list), func(e *element) bool { return id == "" || e.attr(attr) != id }))
	}
	add := func(disk, file *element) error {
		if ref := disk.attr("fileref"); ref != "" {
			if file = byID(files, "id", ref); file == nil {
				return fmt.Errorf("a disk refers to the file %.40q, which <References> does not list", ref)
			}
		}
		return m.addOVFDisk(disk, file)
	}
	var err error
	for _, drive := range drives {
		resource := drive.child("hostresource").text()
		disk, file := byID(disks, "diskid", path.Base(resource)), byID(files, "id", path.Base(resource))
		if disk == nil && file == nil {
			return fmt.Errorf("a drive refers to %.60q, which <DiskSection> does not list", resource)
		} else if disk != nil {
			file = nil
		}
		err = cmp.Or(err, add(disk, file))
	}
	if len(drives) > 0 {
		return err
	}
	for _, disk := range disks {
		err = cmp.Or(err, add(disk, nil))
	}
	for _, file := range files {
		if len(disks) == 0 && IsDiskName(file.attr("href")) {
			err = cmp.Or(err, add(nil, file))
		}
	}
	return err
}

// IsDiskName reports whether a file's name ends like that of a disk.
func IsDiskName(name string) bool {
	return slices.Contains([]string{".vmdk", ".vhd", ".vhdx", ".vdi", ".qcow2", ".raw", ".img"}, strings.ToLower(path.Ext(name)))
}

func (m *Machine) addOVFDisk(disk, file *element) error {
	d := Disk{Name: file.attr("href"), Gzip: strings.EqualFold(file.attr("compression"), "gzip")}
	if name, err := url.PathUnescape(d.Name); err == nil {
		d.Name = name
	}
	size, err := ovfQuantity("the capacity of a disk", disk.attr("capacity"), cmp.Or(disk.attr("capacityallocationunits"), "byte"))
	switch {
	case file.attr("chunksize") != "":
		return fmt.Errorf("the disk %.100q is split into chunks", d.Name)
	case disk.attr("parentref") != "":
		return fmt.Errorf("the disk %.100q holds only the changes to another disk", d.Name)
	case err == nil:
		d.Size = size
	case d.Name == "": // a file has its own size
		return err
	}
	if d.Name == "" && d.Size == 0 {
		return errors.New("a disk has neither a file nor a capacity")
	}
	m.Disks = append(m.Disks, d)
	return nil
}

var (
	ovfPower = regexp.MustCompile(`^bytes?(?:\*(\d{1,10})(?:\^(\d{1,2}))?)?$`)
	ovfNamed = regexp.MustCompile(`^([kmgt])(?:i?b|(?:ilo|ega|iga|era)bytes?)$`)
)

// ovfQuantity reads a size in units such as "byte * 2^20" or "MegaBytes".
func ovfQuantity(what, text, units string) (int64, error) {
	name := strings.ToLower(strings.Join(strings.Fields(units), ""))
	if m := ovfNamed.FindStringSubmatch(name); m != nil {
		return quantity(what, text, 1<<(10*(strings.Index("kmgt", m[1])+1)))
	}
	m := ovfPower.FindStringSubmatch(name)
	if m == nil {
		return 0, fmt.Errorf("%s has the unknown unit %.40q", what, units)
	}
	base, _ := strconv.ParseFloat(cmp.Or(m[1], "1"), 64)
	power, _ := strconv.ParseFloat(cmp.Or(m[2], "1"), 64)
	return quantity(what, text, uint64(min(math.Pow(base, power), 1<<62)))
}

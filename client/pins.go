// SPDX-License-Identifier: Apache-2.0

package client

// Pins identify the files that a VM boots by their SHA-256, in hex. Every host boots exactly
// these files, whatever it has under the names in the Spec. A VM without Pins boots what each
// host has under those names.
type Pins struct {
	Image       string `json:"image,omitempty"` // of image.json, which lists the hashes of the image's boot files
	Kernel      string `json:"kernel,omitempty"`
	Initrd      string `json:"initrd,omitempty"`
	Firmware    string `json:"firmware,omitempty"`
	CDROM       string `json:"cdrom,omitempty"`        // hash of the ISO image in the CD-ROM drive
	SecondCDROM string `json:"second_cdrom,omitempty"` // the same for the second drive
	Seed        string `json:"seed,omitempty"`         // cloud-init's disk, which becomes the VM's last device

	SlowBoot bool `json:"slow_boot,omitempty"` // the image's first boot may take minutes

	// The image's disk has no hash, because tandem run writes to it. It is read once, on the host
	// where it was found, to fill the VM's first disk.
	DiskHost string `json:"disk_host,omitempty"`
	DiskSize uint64 `json:"disk_size,omitempty"` // bytes
	DiskUsed uint64 `json:"disk_used,omitempty"` // bytes that are not holes

	// The sizes of the image's further disks in bytes, or 0. DiskUsed includes them. An array keeps Pins comparable.
	MoreDisks [21]uint64 `json:"more_disks,omitzero" api:"int64"`
}

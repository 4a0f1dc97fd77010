// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"slices"
	"time"

	"tandem/client"
)

// Storage is what one host reports about the replicated disks that it holds. Only that host writes
// it, and it stays while the host is down.
type Storage struct {
	Dir  string               `json:"dir"`
	Size uint64               `json:"size"` // bytes of the file system
	Free uint64               `json:"free"`
	VMs  map[string]DiskFiles `json:"vms,omitempty"` // by name, including VMs that were deleted

	Checked map[string]string `json:"checked,omitempty"` // by VM: the ID of the newest Fork that its copies were compared with

	// These describe the host's own verifications of its snapshots and idle disks.
	Damage   []client.Damage      `json:"damage,omitempty"`
	Verified map[string]time.Time `json:"verified,omitempty"` // by VM: the oldest of the last ones
}

// DiskFiles are one host's copies of the replicated disks of one VM.
type DiskFiles struct {
	Disks      map[string]DiskFile `json:"disks"`                // by address
	Claims     []Claim             `json:"claims,omitempty"`     // the copies are current while one of these is the VM's claim
	Incomplete bool                `json:"incomplete,omitempty"` // they were being overwritten by a resynchronization
	Written    time.Time           `json:"written,omitzero"`     // the time of the last write; zero while a process uses them

	// Distrusted are the Claims that the copies had when this host continued alone. They do not count, because another host may have newer copies.
	Distrusted []Claim `json:"doubted,omitempty"`
}

// LastClaims returns the claims under which the copies were last used, the newest first.
func (f DiskFiles) LastClaims() []Claim { return slices.Concat(f.Claims, f.Distrusted) }

// DiskFile is one host's copy of one replicated disk.
type DiskFile struct {
	Size uint64 `json:"size"` // bytes
	Used uint64 `json:"used"` // bytes that it takes in the file system

	// Series and Count are its filedisk.Generation, as far as that is durable. Within a series the count never falls.
	Series uint64 `json:"series,omitempty"`
	Count  uint64 `json:"count,omitempty"`

	Open bool `json:"open,omitempty"` // by a copy that runs

	// Arriving says that a part of its data is still only in the archive that its VM was restored from.
	Arriving bool `json:"arriving,omitempty"`

	// SetAside is the address that the file had, if it was renamed because it may hold writes which its VM lacks.
	SetAside string `json:"set_aside,omitempty"`
}

// EarlierThan reports whether the files are in an earlier state than the host has reported, as after their file system was rolled back.
func (f DiskFiles) EarlierThan(reported DiskFiles) bool {
	for address, d := range f.Disks {
		if was := reported.Disks[address]; d.Series != 0 && d.Series == was.Series && d.Count < was.Count {
			return true
		}
	}
	return false
}

// HasAll reports whether there is a copy of each of some disks.
func (f DiskFiles) HasAll(disks []string) bool {
	return !slices.ContainsFunc(disks, func(d string) bool { _, has := f.Disks[d]; return !has })
}

// Used is the number of bytes that the copies of some disks take.
func (f DiskFiles) Used(disks []string) (sum uint64) {
	for _, d := range disks {
		sum += f.Disks[d].Used
	}
	return sum
}

// Current reports whether a VM with a claim and with some replicated disks may boot from these copies.
//
// The rule: the copies must be marked with the VM's present claim, in both epoch and owner. That is enough because a primary
// wins a new claim before it acknowledges a write that another marked copy lacks, so the mark of a copy that was left behind no longer
// matches. The owner matters because a copy is marked before its claim is decided, and may lose that claim. The rule
// assumes that neither etcd nor the file system was rolled back: fork.go covers the first, and EarlierThan the second.
func (f DiskFiles) Current(cl Claim, disks []string) bool {
	return f.HasAll(disks) && slices.ContainsFunc(f.Claims, func(c Claim) bool { return c.Epoch == cl.Epoch && c.Owner == cl.Owner })
}

// Discard asks all hosts to delete their copies of a replicated disk. It is kept under the disk's
// address until no host has one, so it also reaches hosts that are down now.
type Discard struct {
	Asked time.Time `json:"asked"`
}

// Kept reports whether any VM keeps a disk. A Discard for such a disk is void.
func (s *Snapshot) Kept(disk string) bool {
	return slices.ContainsFunc(s.VMs, func(v VM) bool { return v.Keeps(disk) })
}

// Inventory has the sorted names of a host's complete snapshots, by VM. The record stays while the host is down.
type Inventory map[string][]string

// Has reports whether the host has a snapshot of a VM.
func (i Inventory) Has(vm, snapshot string) bool {
	_, found := slices.BinarySearch(i[vm], snapshot)
	return found
}

// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Unmade is the kind of the event that tells why a VM is gone that was being made.
const Unmade = "unmade"

// Warning is the kind of an event that says what is wrong with a new VM that was made anyway.
const Warning = "warning"

// InsertRequest puts an ISO image into a VM's CD-ROM drive.
type InsertRequest struct {
	File  string `json:"file"`            // absolute path of an ISO image that one of the hosts has
	Drive int    `json:"drive,omitempty"` // 0, which is the default, or 1 for the second drive
}

// InsertDisc asks for that.
func (c *Client) InsertDisc(ctx context.Context, vm string, q InsertRequest) error {
	return c.call(ctx, "PUT", "/vms/"+url.PathEscape(vm)+"/cdrom", q, nil)
}

// EjectDisc empties a VM's CD-ROM drive.
func (c *Client) EjectDisc(ctx context.Context, vm string, drive int) error {
	return c.call(ctx, "DELETE", "/vms/"+url.PathEscape(vm)+"/cdrom?drive="+strconv.Itoa(drive), nil, nil)
}

// LinkRequest takes the link of a VM's network card down, or brings it up.
type LinkRequest struct {
	Card int  `json:"card,omitempty"` // the network card, numbered from 0
	Down bool `json:"down" api:"optional"`
}

// SetLink asks for that.
func (c *Client) SetLink(ctx context.Context, vm string, q LinkRequest) error {
	return c.call(ctx, "PUT", "/vms/"+url.PathEscape(vm)+"/link", q, nil)
}

// CheckRing refuses a period that a ring cannot have. Zero stands for no ring.
func CheckRing(ring time.Duration) error {
	if ring != 0 && ring < time.Second {
		return errors.New("a ring must be at least 1s long, for instance 10m")
	}
	return nil
}

// Record starts a recorder of a VM, and returns its stream (process.Flight). ring is 0 or the period of a ring.
func (c *Client) Record(ctx context.Context, name string, ring time.Duration) (net.Conn, error) {
	return c.upgrade(ctx, "/v1/vms/"+url.PathEscape(name)+"/recording?ring="+ring.String())
}

// MoveRequest asks for a copy to be on another host.
type MoveRequest struct {
	Role string `json:"role" jsonschema:"enum=primary,enum=backup"`
	To   string `json:"to"`             // a node
	From string `json:"from,omitempty"` // the host of the backup to move, if the VM has several
}

// CopyInfo is one copy of a VM.
type CopyInfo struct {
	Node    string `json:"node"`
	State   string `json:"state" jsonschema:"enum=starting,enum=running,enum=cloning,enum=syncing,enum=protected,enum=lost,enum=dead,enum=powered off"`
	Address string `json:"address,omitempty"`
	Program string `json:"program,omitempty"`         // the copy's tandem version; an upgrade does not change running copies
	Machine uint32 `json:"machine_version,omitempty"` // version of the virtual hardware, which is the same for both copies
}

// VMInfo is a VM for people.
type VMInfo struct {
	VM
	VMStatus
}

// VMStatus is what the cluster has observed of a VM.
type VMStatus struct {
	Protected bool   `json:"protected"`
	Status    string `json:"status"`            // `protected`, or `not protected: ` and the reason
	Stopped   bool   `json:"stopped,omitempty"` // it is off on purpose
	Detail    string `json:"detail,omitempty"`
	// Version changes whenever the VM's settings or schedules do. A request with an older one in the header If-Match is refused.
	Version  string    `json:"version,omitempty"`
	Epoch    uint64    `json:"epoch"`
	Primary  *CopyInfo `json:"primary,omitempty"`
	Backup   *CopyInfo `json:"backup,omitempty"`
	Next     *CopyInfo `json:"next,omitempty"`
	Failures int       `json:"failures,omitempty"`
	// The address that the guest was seen to use; absent until the guest has sent a packet.
	Address string `json:"guest_address,omitempty" jsonschema:"format=ipv4"`
	Running *Size  `json:"running,omitempty"` // until it starts again, if its record has another

	MoreBackups   []*CopyInfo `json:"more_backups,omitempty"` // the backups after the first
	BackupsReady  int         `json:"backups_ready"`          // backups that could take over
	BackupsWanted int         `json:"backups_wanted"`         // backups that the VM should have; 0 without FT

	Template bool      `json:"template,omitempty"` // the VM stays off and serves as the source of clones
	Filling  *Filling  `json:"filling,omitempty"`  // of its disks, under way or given up
	Schedule *Schedule `json:"schedule,omitempty"` // of its snapshots

	DiskCopies   []DiskCopy    `json:"disk_copies,omitempty"` // each host's copies of the VM's replicated disks
	Arrival      *DiskArrival  `json:"arrival,omitempty"`     // while its disks still depend on the archive that it was restored from
	Verification *Verification `json:"verification,omitempty"`

	Archive *ArchiveStatus `json:"archive,omitempty"`

	Conditions Conditions `json:"conditions" api:"nullable"` // the worst first; the status and both answers follow from them

	GuestAnswers  Answer `json:"guest_answers,omitzero"`
	FailoverWorks Answer `json:"failover_works,omitzero"`
	// FailoverSeconds is how long a failover after a power cut would take now; 0 until that has been measured.
	FailoverSeconds float64 `json:"failover_seconds,omitempty"`
	// Survives says in one sentence which failures of a server the VM would survive now.
	Survives string `json:"survives,omitempty"`
	// Paired says that it is protected, or lacks only the witness that its cluster of two does not have.
	Paired bool `json:"paired,omitempty"`

	Health       []Component   `json:"health,omitempty"`        // what the VM depends on
	SinglePoints []SinglePoint `json:"single_points,omitempty"` // machines whose loss would stop the VM

	Firewall *Firewall `json:"firewall,omitempty"` // while the VM runs and has rules, or had them a moment ago
	Dropped  []Dropped `json:"dropped,omitempty"`

	RoutedCard *RoutedCard `json:"routed_card,omitempty"`

	Agent       *GuestInfo `json:"agent,omitempty"`        // while the guest agent answers
	GuestFrozen bool       `json:"guest_frozen,omitempty"` // The guest's file systems may still be frozen after a snapshot.
}

// Backups returns Backup, if there is one, and MoreBackups.
func (i VMStatus) Backups() []*CopyInfo {
	if i.Backup == nil {
		return nil
	}
	return append([]*CopyInfo{i.Backup}, i.MoreBackups...)
}

// Copies returns the primary, the backups and the next copy. Some of them may be nil.
func (i VMStatus) Copies() []*CopyInfo {
	return append(append([]*CopyInfo{i.Primary}, i.Backups()...), i.Next)
}

// Filling is how the disks of a VM get what they shall hold.
type Filling struct {
	From string `json:"from"`
	Node string `json:"node"` // the node that fills the disks
	Size uint64 `json:"size"` // bytes
	Done uint64 `json:"done"`
	Over string `json:"over,omitempty"` // why filling failed; the disks are then incomplete unless they are intact

	Intact bool `json:"intact,omitempty"` // a restore has overwritten nothing so far; if it has failed, the VM can run with its old data
}

// Size is what a VM has.
type Size struct {
	CPUs   int   `json:"cpus"`
	Memory int64 `json:"memory"` // bytes
}

// Joined puts what is to be told one behind the other.
func Joined(parts ...string) string {
	return strings.Join(slices.DeleteFunc(parts, func(s string) bool { return s == "" }), "; ")
}

// MemoryRequest asks a guest to run in some of its memory, and to give back the rest.
type MemoryRequest struct {
	Bytes int64 `json:"bytes"`
	Force bool  `json:"force,omitempty"` // Accept a size that may starve the guest. Without it the answer is 409.
}

// Screen opens a stream of a VM's screen (package viewer). It ends when the primary does.
func (c *Client) Screen(ctx context.Context, name string) (net.Conn, error) {
	return c.upgrade(ctx, "/v1/vms/"+url.PathEscape(name)+"/screen")
}

// CloneRequest makes a VM like another one, with disks of its own that hold the same. Its MAC addresses
// follow from its name.
type CloneRequest struct {
	Name     string   `json:"name"`               // the name of the new VM
	Disks    []Disk   `json:"disks,omitempty"`    // nbd:// addresses of the disks to create; by default they are created in the same stores as the original's
	Snapshot string   `json:"snapshot,omitempty"` // the snapshot whose disks the clone gets; by default it gets the disks as they are now
	Start    bool     `json:"start,omitempty"`    // start the clone when its disks are complete
	FT       *bool    `json:"ft,omitempty"`       // the default is the original VM's setting
	Networks []string `json:"networks,omitempty"` // the clone's network cards; by default they have no cable, or are on the original's networks if that is a template
	Append   *string  `json:"append,omitempty"`   // the clone's kernel command line; by default that of the original, without a fixed address
}

// TemplateRequest makes a template of a VM, or a VM of it again.
type TemplateRequest struct {
	Template bool `json:"template"`
}

// PinRequest makes a VM boot, from its next start on, what the names in its spec mean now.
type PinRequest struct {
	Image string `json:"image,omitempty"` // another image to boot; default: the one that the VM names
}

// PinVM asks for that.
func (c *Client) PinVM(ctx context.Context, vm string, q PinRequest) error {
	return c.call(ctx, "POST", "/vms/"+url.PathEscape(vm)+"/pin", q, nil)
}

// CreateRequest makes a VM.
type CreateRequest struct {
	Name   string `json:"name"`
	FT     bool   `json:"ft" api:"optional"`
	Start  bool   `json:"start" api:"optional"`
	DryRun bool   `json:"dry_run,omitempty"` // create nothing; the response is a VM whose primary shows where it would start now
	Spec   Spec   `json:"spec"`

	// FromImage lists those of cpus and memory that are only defaults, which the image's hardware replaces.
	// With check_commands, the image's checks are added to those of the spec.
	FromImage []string `json:"from_image,omitempty" jsonschema:"enum=cpus,enum=memory,enum=check_commands"`
}

// VMChange changes what is wanted of a VM; nil leaves a thing.
type VMChange struct {
	Power  *bool  `json:"power,omitempty"`
	FT     *bool  `json:"ft,omitempty"`
	CPUs   *int   `json:"cpus,omitempty"`   // Takes effect at the next start.
	Memory *int64 `json:"memory,omitempty"` // In bytes. Takes effect at the next start.
	Force  bool   `json:"force,omitempty"`  // Accept a size that may starve the guest or leave it without a backup. Without it the answer is 409.

	Service *uint16 `json:"service_port,omitempty"` // TCP port at which the guest is to answer; 0: none

	// New values for the other fields of Spec that `tandem set` can change; null restores a default. They apply to copies that
	// start afterwards. mmu, memory_target, timeout and max_lag can be changed only while the VM is off.
	Settings Changes `json:"settings,omitempty"`
}

// Clone makes a VM like another one; VM tells how far its disks are.
func (c *Client) Clone(ctx context.Context, name string, q CloneRequest) error {
	return c.call(ctx, "POST", "/vms/"+url.PathEscape(name)+"/clone", q, nil)
}

// SetTemplate makes a template of a VM, or a VM of it again.
func (c *Client) SetTemplate(ctx context.Context, name string, template bool) error {
	return c.call(ctx, "PUT", "/vms/"+url.PathEscape(name)+"/template", TemplateRequest{template}, nil)
}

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
	File  string `json:"file"`            // an absolute path; one host must have it
	Drive int    `json:"drive,omitempty"` // 0, or 1 for the second one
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
	Card int  `json:"card,omitempty"` // from 0
	Down bool `json:"down"`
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
	Role string `json:"role"` // primary or backup
	To   string `json:"to"`
	From string `json:"from,omitempty"` // the host of the backup to move, if the VM has several
}

// CopyInfo is one copy of a VM.
type CopyInfo struct {
	Node    string `json:"node"`
	State   string `json:"state"`
	Address string `json:"address,omitempty"`
	Program string `json:"program,omitempty"` // its version
	Machine uint32 `json:"machine_version,omitempty"`
}

// VMInfo is a VM for people.
type VMInfo struct {
	VM
	Protected bool      `json:"protected"`
	Status    string    `json:"status"` // protected, or not protected: why
	Detail    string    `json:"detail,omitempty"`
	Epoch     uint64    `json:"epoch"`
	Primary   *CopyInfo `json:"primary,omitempty"`
	Backup    *CopyInfo `json:"backup,omitempty"`
	Next      *CopyInfo `json:"next,omitempty"`
	Failures  int       `json:"failures,omitempty"`
	Address   string    `json:"guest_address,omitempty"` // IPv4, as the guest was seen to use it
	Running   *Size     `json:"running,omitempty"`       // until it starts again, if its record has another

	MoreBackups   []*CopyInfo `json:"more_backups,omitempty"` // the backups after Backup
	BackupsReady  int         `json:"backups_ready"`          // that could take over
	BackupsWanted int         `json:"backups_wanted"`         // 0 without FT

	Template bool      `json:"template,omitempty"` // others are cloned from it
	Filling  *Filling  `json:"filling,omitempty"`  // of its disks, under way or given up
	Schedule *Schedule `json:"schedule,omitempty"` // of its snapshots

	DiskCopies   []DiskCopy    `json:"disk_copies,omitempty"` // of its replicated disks, by host
	Verification *Verification `json:"verification,omitempty"`

	Archive *ArchiveStatus `json:"archive,omitempty"`

	Conditions Conditions `json:"conditions"` // null from an older daemon

	// An older daemon gives neither answer.
	GuestAnswers  Answer `json:"guest_answers,omitzero"`
	FailoverWorks Answer `json:"failover_works,omitzero"`
	// FailoverSeconds is how long a failover after a power cut would take now; 0 until that has been measured.
	FailoverSeconds float64 `json:"failover_seconds,omitempty"`
	// Survives says in one sentence which failures of a server the VM would survive now.
	Survives string `json:"survives,omitempty"`
	// Paired says that it is protected, or lacks only the witness that its cluster of two does not have.
	Paired bool `json:"paired,omitempty"`

	Health       []Component   `json:"health,omitempty"`        // what it depends on
	SinglePoints []SinglePoint `json:"single_points,omitempty"` // machines whose loss would stop it

	Agent       *GuestInfo `json:"agent,omitempty"`        // while the guest agent answers
	GuestFrozen bool       `json:"guest_frozen,omitempty"` // its agent has not confirmed a thaw in time
}

// Backups returns Backup, if there is one, and MoreBackups.
func (i VMInfo) Backups() []*CopyInfo {
	if i.Backup == nil {
		return nil
	}
	return append([]*CopyInfo{i.Backup}, i.MoreBackups...)
}

// Copies returns the primary, the backups and the next copy. Some of them may be nil.
func (i VMInfo) Copies() []*CopyInfo {
	return append(append([]*CopyInfo{i.Primary}, i.Backups()...), i.Next)
}

// Filling is how the disks of a VM get what they shall hold.
type Filling struct {
	From string `json:"from"`
	Node string `json:"node"` // that does it
	Size uint64 `json:"size"` // bytes
	Done uint64 `json:"done"`
	Over string `json:"over,omitempty"` // why it was given up: the disks are not whole, unless they are intact

	Intact bool `json:"intact,omitempty"` // a restore has overwritten nothing so far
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
	Force bool  `json:"force,omitempty"` // even if the guest may starve
}

// Screen opens a stream of a VM's screen (package viewer). It ends when the primary does.
func (c *Client) Screen(ctx context.Context, name string) (net.Conn, error) {
	return c.upgrade(ctx, "/v1/vms/"+url.PathEscape(name)+"/screen")
}

// CloneRequest makes a VM like another one, with disks of its own that hold the same. Its MAC addresses
// follow from its name.
type CloneRequest struct {
	Name     string   `json:"name"`               // of the new VM
	Disks    []Disk   `json:"disks,omitempty"`    // that it gets, in their order, to be made; default: in the same stores
	Snapshot string   `json:"snapshot,omitempty"` // of the VM, whose disks it gets; default: as they are now
	Start    bool     `json:"start,omitempty"`    // when its disks are whole
	FT       *bool    `json:"ft,omitempty"`       // default: as the VM
	Networks []string `json:"networks,omitempty"` // its cards; default: new ones on the VM's networks
	Append   *string  `json:"append,omitempty"`   // its kernel command line; default: the VM's, without a fixed address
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
	FT     bool   `json:"ft"`
	Start  bool   `json:"start"`
	DryRun bool   `json:"dry_run,omitempty"` // make none, but say where it would start
	Spec   Spec   `json:"spec"`

	// FromImage lists those of cpus and memory that are only defaults, which the image's hardware replaces.
	FromImage []string `json:"from_image,omitempty"`
}

// VMChange changes what is wanted of a VM; nil leaves a thing.
type VMChange struct {
	Power  *bool  `json:"power,omitempty"`
	FT     *bool  `json:"ft,omitempty"`
	CPUs   *int   `json:"cpus,omitempty"`   // from the next start on
	Memory *int64 `json:"memory,omitempty"` // bytes, from the next start on
	Force  bool   `json:"force,omitempty"`  // accept a size that may starve the guest or leave it without a backup

	Service *uint16 `json:"service_port,omitempty"` // TCP port at which the guest is to answer; 0: none

	Settings Changes `json:"settings,omitempty"` // the other settings that tandem set can change
}

// Clone makes a VM like another one; VM tells how far its disks are.
func (c *Client) Clone(ctx context.Context, name string, q CloneRequest) error {
	return c.call(ctx, "POST", "/vms/"+url.PathEscape(name)+"/clone", q, nil)
}

// SetTemplate makes a template of a VM, or a VM of it again.
func (c *Client) SetTemplate(ctx context.Context, name string, template bool) error {
	return c.call(ctx, "PUT", "/vms/"+url.PathEscape(name)+"/template", TemplateRequest{template}, nil)
}

// IsPaired is Paired, also for the answer of an older daemon.
func (v VMInfo) IsPaired() bool { return v.Paired || v.Protected }

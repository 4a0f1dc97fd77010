// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"net/url"
	"time"
)

// AcceptDrive lets the host keep replicated disks on whichever file system holds their directory now.
func (c *Client) AcceptDrive(ctx context.Context) error {
	return c.call(ctx, "POST", "/here/accept-drive", nil, nil)
}

// Usable reports whether the VM could go on with this copy of its disks now.
func (c DiskCopy) Usable() bool {
	return (c.State == DiskCurrent || c.State == DiskFollowing) && !c.HostDown && c.Trouble == ""
}

// ResizeRequest makes a disk of a running VM larger.
type ResizeRequest struct {
	Slot  int    `json:"slot"` // Number of the disk; the first one is 0.
	Bytes uint64 `json:"bytes"`
}

// AttachRequest puts a disk into an empty drive of a VM.
type AttachRequest struct {
	Disk  Disk   `json:"disk"`            // replicated for a new disk, replicated:ID of a detached one, or nbd://HOST:PORT/EXPORT
	Bytes uint64 `json:"bytes,omitempty"` // size of a new replicated disk
	Slot  *int   `json:"slot,omitempty"`  // Number of an empty drive; the first one if it is left out.
}

// DetachRequest takes a disk out of a VM; its data stay where they are.
type DetachRequest struct {
	Slot int `json:"slot"` // Number of the disk; the first one is 0.
}

// DiskCopy is the state of one host's copies of a VM's replicated disks.
type DiskCopy struct {
	Host     string    `json:"host"`
	State    string    `json:"state" jsonschema:"enum=current,enum=following,enum=synchronizing,enum=stale,enum=incomplete"`
	HostDown bool      `json:"host_down,omitempty"`
	Done     uint64    `json:"done,omitempty"` // bytes, while synchronizing
	Total    uint64    `json:"total,omitempty"`
	Written  time.Time `json:"written,omitzero"` // the last write to a copy that is not in use
	Trouble  string    `json:"trouble,omitempty"`
}

// States of a DiskCopy.
const (
	DiskCurrent       = "current"       // it has every flushed write, and the VM may boot from it
	DiskFollowing     = "following"     // a backup writes to it, but flushes don't wait for that
	DiskSynchronizing = "synchronizing" // it is being brought up to date
	DiskStale         = "stale"         // it is whole, but lacks later writes
	DiskIncomplete    = "incomplete"    // its resynchronization was interrupted, or a disk is missing
)

// DiskSetAside is the state of a file that was a copy of a VM's disk, and may hold writes which that VM lacks.
const DiskSetAside = "set aside"

// ReplicatedFile is one host's copy of one replicated disk.
type ReplicatedFile struct {
	Disk string `json:"disk"`           // replicated:ID
	VM   string `json:"vm"`             // the VM that has or had the disk
	Slot *int   `json:"slot,omitempty"` // if it is attached
	Host string `json:"host"`
	Path string `json:"path"`
	Size uint64 `json:"size"` // bytes
	Used uint64 `json:"used"` // bytes that the sparse file takes
	// State is that of a DiskCopy if the disk is attached. Otherwise it is in use, detached, unused, set aside or deleting.
	State string `json:"state" jsonschema:"enum=current,enum=following,enum=synchronizing,enum=stale,enum=incomplete,enum=in use,enum=detached,enum=unused,enum=set aside,enum=deleting"`
}

// StaleStartRequest starts a VM from a copy of its replicated disks that is not current.
type StaleStartRequest struct {
	Host       string `json:"host"`
	AcceptLoss bool   `json:"accept_loss,omitempty"` // without it, the answer says what would be lost
}

// StaleStart is the answer.
type StaleStart struct {
	Loss string `json:"loss"` // a human-readable description of what is lost
}

// VerifyRequest starts a verification.
type VerifyRequest struct {
	Rate uint64 `json:"rate,omitempty"` // bytes a second on each host; default: that of the schedule
	Use  string `json:"use,omitempty"`  // the host whose copy is right where the checksums can't tell
}

// VerifyScheduleRequest says how often a VM's disks are verified without a request.
type VerifyScheduleRequest struct {
	Every int64  `json:"every_seconds"`  // 0 for never
	Rate  uint64 `json:"rate,omitempty"` // bytes a second on each host
}

// Verification is the schedule by which a VM's disks and snapshots are verified, and the outcome.
type Verification struct {
	Every     int64      `json:"every_seconds"`        // 0 for never
	Rate      uint64     `json:"rate"`                 // bytes a second on each host
	IsDefault bool       `json:"is_default,omitempty"` // nobody has changed the schedule
	Next      time.Time  `json:"next,omitzero"`
	Newest    *VerifyRun `json:"newest,omitempty"`    // it may be in progress, or have been aborted
	Completed *VerifyRun `json:"completed,omitempty"` // the last one that has read everything

	Others time.Time `json:"others_verified,omitzero"` // the oldest of the last verifications of its snapshots, its idle disks and its disks on stores
}

// Verify starts a verification of a VM's disks and snapshots, and returns the state before it.
func (c *Client) Verify(ctx context.Context, vm string, q VerifyRequest) (before Verification, err error) {
	return before, c.call(ctx, "POST", "/vms/"+url.PathEscape(vm)+"/verify", q, &before)
}

// StopVerifying aborts a verification.
func (c *Client) StopVerifying(ctx context.Context, vm string) error {
	return c.call(ctx, "DELETE", "/vms/"+url.PathEscape(vm)+"/verify", nil, nil)
}

// ScheduleVerifying changes how often a VM's disks and snapshots are verified.
func (c *Client) ScheduleVerifying(ctx context.Context, vm string, q VerifyScheduleRequest) (v Verification, err error) {
	return v, c.call(ctx, "PUT", "/vms/"+url.PathEscape(vm)+"/verify-schedule", q, &v)
}

// DiskMoveRequest moves a disk of a VM.
type DiskMoveRequest struct {
	Slot int  `json:"slot"` // The first disk is 0
	Disk Disk `json:"disk"` // nbd://HOST:PORT/EXPORT, whose contents are lost and must be confirmed, or replicated
}

// Disks lists every host's copies of replicated disks.
func (c *Client) Disks(ctx context.Context) (list []ReplicatedFile, err error) {
	return list, c.call(ctx, "GET", "/disks", nil, &list)
}

// DeleteDisk deletes all copies of a replicated disk that is in no drive.
func (c *Client) DeleteDisk(ctx context.Context, disk string) error {
	return c.call(ctx, "DELETE", "/disks/"+url.PathEscape(disk), nil, nil)
}

// DeleteWithDisks ends a VM and removes its record and its replicated disks.
func (c *Client) DeleteWithDisks(ctx context.Context, name string) error {
	return c.call(ctx, "DELETE", "/vms/"+url.PathEscape(name)+"?disks=delete", nil, nil)
}

// StartStale starts a VM from a stale copy of its replicated disks.
func (c *Client) StartStale(ctx context.Context, name string, q StaleStartRequest) (a StaleStart, err error) {
	return a, c.call(ctx, "POST", "/vms/"+url.PathEscape(name)+"/start-stale", q, &a)
}

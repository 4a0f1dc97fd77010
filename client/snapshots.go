// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"encoding/json"
	"io"
	"net/url"
	"time"
)

// Schedule has snapshots of a VM taken by themselves.
type Schedule struct {
	Every   int64     `json:"every_seconds"`
	Keep    int       `json:"keep"` // how many of the newest scheduled snapshots are kept
	Next    time.Time `json:"next"`
	Taken   []string  `json:"taken,omitempty"`   // names of the existing scheduled snapshots, the oldest first
	Trouble string    `json:"trouble,omitempty"` // why the last scheduled snapshot failed
}

// SnapshotInfo is a snapshot, or one that is being taken, or that was given up last.
type SnapshotInfo struct {
	Snapshot
	Host  string   `json:"host"`            // one of Hosts: the one that was asked, if it has a copy
	Path  string   `json:"path"`            // The path on `host`, for tandem run --snapshot.
	Hosts []string `json:"hosts,omitempty"` // The reachable hosts that have a complete copy; `host` is one of them.
	State string   `json:"state" jsonschema:"enum=whole,enum=taking,enum=failed"`
	Error string   `json:"error,omitempty"` // Why the snapshot failed.

	Progress         // of taking it, or else of the copy to CopyingTo
	CopyingTo string `json:"copying_to,omitempty"` // The host that is making the second copy.
	CopyError string `json:"copy_error,omitempty"` // Why only one host has it.
	Temporary bool   `json:"temporary,omitempty"`  // It was taken for a clone, is not copied, and is deleted when the clone is made.
	Former    bool   `json:"former,omitempty"`     // It is of an earlier VM of the same name.
}

// States of a SnapshotInfo.
const (
	SnapshotWhole  = "whole"
	SnapshotTaking = "taking"
	SnapshotFailed = "failed"
)

// SnapshotBegun is the answer to the wish for one.
type SnapshotBegun struct {
	Name string `json:"name"` // that it will have
}

// SnapshotPath is where a daemon serves a snapshot, below the prefix of its routes.
func SnapshotPath(vm, name string) string {
	return "vms/" + url.PathEscape(vm) + "/snapshots/" + url.PathEscape(name)
}

// ScheduleRequest has snapshots of a VM taken by themselves.
type ScheduleRequest struct {
	Every int64      `json:"every_seconds" jsonschema:"minimum=60"`
	Keep  int        `json:"keep" jsonschema:"minimum=1,maximum=1000"` // the newest so many of them
	First *time.Time `json:"first,omitempty"`                          // default: in step with the old schedule, or else now
}

// RestoreSnapshotRequest has a VM's disks hold what they held in a snapshot.
type RestoreSnapshotRequest struct {
	Stop  bool `json:"stop,omitempty"`  // power the VM off immediately if it is running; this also confirms the loss of the later writes
	Start bool `json:"start,omitempty"` // start the VM afterwards, even if it was off

	// Resume has the VM go on with what was running then: with the snapshot's memory, and no boot.
	Resume bool `json:"resume,omitempty"`
	// OtherDisks is needed if the snapshot has a disk that is no longer attached to the VM.
	OtherDisks OtherDisks `json:"other_disks,omitempty"`
}

// OtherDisks says what a restore does with a drive that no longer holds the snapshot's disk.
type OtherDisks string

// The choices of OtherDisks. Without one, the restore is refused.
const (
	KeepOtherDisks      OtherDisks = "keep"
	OverwriteOtherDisks OtherDisks = "overwrite"
)

// ImportRequest says what to make of an exported snapshot. It is sent as the query of the URL.
type ImportRequest struct {
	Name     string   // of the VM; default: as in the stream
	Disks    []Disk   // to be made for a new VM, in order; default: replicated disks
	Networks []string // of the cards of a new VM; default: as in the stream
	FT       *bool    // of a new VM; default: as in the stream
	Start    bool     // a new VM, once its disks are filled
}

func (q ImportRequest) query() url.Values {
	v := url.Values{"network": q.Networks}
	for _, disk := range q.Disks {
		v.Add("disk", string(disk))
	}
	if q.Name != "" {
		v.Set("name", q.Name)
	}
	if q.FT != nil {
		v.Set("ft", map[bool]string{true: "yes", false: "no"}[*q.FT])
	}
	if q.Start {
		v.Set("start", "yes")
	}
	return v
}

// Imported is what came of an import.
type Imported struct {
	VM       string   `json:"vm"`
	Snapshot string   `json:"snapshot"`
	Host     string   `json:"host"`               // A host that has the snapshot.
	Existed  bool     `json:"existed,omitempty"`  // The cluster had the snapshot already, and kept its own.
	Created  bool     `json:"created,omitempty"`  // the VM; its disks are being filled
	Network  string   `json:"network,omitempty"`  // The network of the VM that was created.
	Warnings []string `json:"warnings,omitempty"` // for people

	MoreNetworks []string `json:"more_networks,omitempty"` // of the created VM's cards after the first
}

// AllSnapshots is Snapshots, and includes those of earlier VMs of that name.
func (c *Client) AllSnapshots(ctx context.Context, name string) (list []SnapshotInfo, err error) {
	return list, c.call(ctx, "GET", "/vms/"+url.PathEscape(name)+"/snapshots?former=yes", nil, &list)
}

// RestoreSnapshot has a VM's disks hold what they held in a snapshot; VM tells how far they are.
func (c *Client) RestoreSnapshot(ctx context.Context, name, snapshot string, q RestoreSnapshotRequest) error {
	return c.call(ctx, "POST", "/vms/"+url.PathEscape(name)+"/snapshots/"+url.PathEscape(snapshot)+"/restore", q, nil)
}

// Schedule has snapshots of a VM taken by themselves.
func (c *Client) Schedule(ctx context.Context, name string, q ScheduleRequest) error {
	return c.call(ctx, "PUT", "/vms/"+url.PathEscape(name)+"/schedule", q, nil)
}

// Unschedule ends that.
func (c *Client) Unschedule(ctx context.Context, name string) error {
	return c.call(ctx, "DELETE", "/vms/"+url.PathEscape(name)+"/schedule", nil, nil)
}

// ExportSnapshot returns the stream of a snapshot, which the caller closes.
func (c *Client) ExportSnapshot(ctx context.Context, vm, snapshot string, memory bool) (io.ReadCloser, error) {
	path := "/" + SnapshotPath(vm, snapshot) + "/export"
	if !memory {
		path += "?memory=no"
	}
	resp, err := c.do(ctx, "GET", path, nil)
	if err != nil {
		return nil, err
	}
	return resp.Body, nil
}

// ImportSnapshot stores the snapshot in a stream. If it creates a VM, VM tells how far its disks are.
func (c *Client) ImportSnapshot(ctx context.Context, stream io.Reader, q ImportRequest) (done Imported, err error) {
	resp, err := c.do(ctx, "POST", "/snapshots/import?"+q.query().Encode(), stream)
	if err != nil {
		return done, err
	}
	defer resp.Body.Close()
	return done, json.NewDecoder(io.LimitReader(resp.Body, maxRaw)).Decode(&done)
}

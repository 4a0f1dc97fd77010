// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"time"
)

// ArchiveRequest makes an archive known to a cluster, and creates it if it does not exist.
type ArchiveRequest struct {
	Name       string `json:"name,omitempty"` // without it, the archive must exist, and gets the name that it was created with
	Address    string `json:"address"`        // s3://BUCKET/PREFIX[?endpoint=URL][&region=NAME], or the absolute path of a directory
	AccessKey  string `json:"access_key,omitempty"`
	SecretKey  string `json:"secret_key,omitempty"`
	Key        string `json:"key,omitempty"`         // that encrypts the archive; giving it confirms it. The default is a new one
	AppendOnly bool   `json:"append_only,omitempty"` // the cluster never deletes from it

	ArchiveSettings           // those that are nil stay as they are
	CA              *string   `json:"ca,omitempty"`   // certificates in PEM, which are trusted beside the system's
	AsOf            time.Time `json:"as_of,omitzero"` // without a name: check the key against the bucket as it was then
}

// ArchiveSettings say how the servers use the line to an archive.
type ArchiveSettings struct {
	// A URL, or none; empty for that of each daemon's environment. If this or one of the next four is absent, it stays as it is.
	Proxy        *string `json:"proxy,omitempty"`
	UploadRate   *uint64 `json:"upload_rate,omitempty"`      // bytes a second of each server; 0 is no limit
	DownloadRate *uint64 `json:"download_rate,omitempty"`    // bytes a second of each restore or verification; 0 is no limit
	Interval     *int64  `json:"interval_seconds,omitempty"` // between two uploads of a busy VM's log, from 1 to 60
}

// Archive is a place in which a cluster keeps the history of VMs.
type Archive struct {
	Name         string   `json:"name"`
	Address      string   `json:"address,omitempty"` // not shown to a limited token
	AppendOnly   bool     `json:"append_only,omitempty"`
	KeyConfirmed bool     `json:"key_confirmed"` // an operator has shown that the key is kept elsewhere
	VMs          []string `json:"vms,omitempty"` // of this cluster, that write to it
	Key          string   `json:"key,omitempty"` // only in the answer to a request that has made it, until it is confirmed

	ArchiveSettings      // without the proxy's password
	PrivateCA       bool `json:"private_ca,omitempty"`

	Warnings []string `json:"warnings,omitempty"` // only in the answer to a request that adds it
}

// ArchiveKey is a key, as proof that somebody keeps it.
type ArchiveKey struct {
	Key string `json:"key"`
}

// ArchiveStatus says how far a VM's archive has come.
type ArchiveStatus struct {
	Name    string    `json:"name"`
	Saved   time.Time `json:"saved,omitzero"`   // the latest moment that can be restored; unknown while the VM is off
	Base    time.Time `json:"base,omitzero"`    // when the newest base was taken
	Copied  uint64    `json:"copied,omitempty"` // bytes of the base that is being taken
	Behind  bool      `json:"behind,omitempty"` // by more than a minute
	Trouble string    `json:"trouble,omitempty"`

	KeyConfirmed bool      `json:"key_confirmed"`
	Verified     time.Time `json:"verified,omitzero"`      // when a restore was last rehearsed
	VerifyError  string    `json:"verify_error,omitempty"` // why that failed

	Proven  time.Time      `json:"proven,omitzero"` // when the primary's host last read back what a restore would find
	Risks   []ArchiveRisk  `json:"risks,omitempty"`
	Traffic ArchiveTraffic `json:"traffic,omitzero"`
}

// ArchiveRisk is something about a VM's archive that needs attention.
type ArchiveRisk struct {
	Kind RiskKind `json:"kind"`
	Text string   `json:"text"`
}

// RiskKind says what an ArchiveRisk is about.
type RiskKind string

// The kinds of risk.
const (
	RiskDamage       RiskKind = "damage"        // the latest moment can't be restored
	RiskSecondWriter RiskKind = "second-writer" // another VM writes under the same name
	RiskClock        RiskKind = "wrong-clock"   // of the primary's host, or of the storage
	RiskUnreadyHost  RiskKind = "unready-host"  // a server could not continue the history
	RiskLostMoments  RiskKind = "lost-moments"  // older ones can't be restored
	RiskFailedChecks RiskKind = "failed-checks" // a copy of the VM from the archive fails its checks
)

// RiskKinds lists them all.
var RiskKinds = []RiskKind{RiskDamage, RiskSecondWriter, RiskClock, RiskUnreadyHost, RiskLostMoments, RiskFailedChecks}

// ArchiveTraffic counts what the primary's host has asked of the storage for a VM, apart from restores and verifications.
type ArchiveTraffic struct {
	Since      time.Time `json:"since"`
	Puts       uint64    `json:"puts"`
	Gets       uint64    `json:"gets"`
	Lists      uint64    `json:"lists"`
	Uploaded   uint64    `json:"uploaded_bytes"`
	Downloaded uint64    `json:"downloaded_bytes"`
}

// Loss says what would be lost with the cluster at a time.
func (a ArchiveStatus) Loss(now time.Time) string {
	if a.Saved.IsZero() {
		return "no moment is known to be in the archive " + a.Name
	}
	return fmt.Sprintf("the last %v would be lost with the cluster", max(now.Sub(a.Saved), time.Second).Round(time.Second))
}

// RiskText describes all risks in one line.
func (a ArchiveStatus) RiskText() (text string) {
	for _, r := range a.Risks {
		text = Joined(text, r.Text)
	}
	return text
}

// Timeline is what an archive has of a VM.
type Timeline struct {
	VM        string    `json:"vm"`
	Archive   string    `json:"archive"`
	Stretches []Stretch `json:"stretches"` // the oldest first, with a gap between any two of a branch
	Branches  []Branch  `json:"branches,omitempty"`
	Objects   int64     `json:"objects,omitempty"`
	Bytes     int64     `json:"bytes,omitempty"` // that the objects take, without old versions
}

// Branch is the part of a history that one VM of one cluster has written. Release 0.5.0 did not record which.
type Branch struct {
	ID      string    `json:"id"`
	Own     bool      `json:"own,omitempty"` // it is of the VM that this cluster has now
	Cluster string    `json:"cluster,omitempty"`
	Hosts   []string  `json:"hosts,omitempty"`
	Created time.Time `json:"created,omitzero"` // when the VM was created
}

// Stretch is a span of time of which every moment can be restored.
type Stretch struct {
	From  time.Time `json:"from"`
	Until time.Time `json:"until"`
	Bases int       `json:"bases"`

	Branch    string `json:"branch,omitempty"`
	Continues Moment `json:"continues,omitzero"` // after a rewind or a restore
}

// Moment names a time in a VM's history.
type Moment struct {
	Archive string    `json:"archive,omitempty"` // the default is the VM's archive, or else the only one
	Time    time.Time `json:"time,omitzero"`     // the default is the latest
	Branch  string    `json:"branch,omitempty"`  // needed where several branches have the time
	Entry   uint64    `json:"entry,omitempty"`   // of the log, with which the moment ends; as in a GroupPlan, with its time and branch
	AsOf    time.Time `json:"as_of,omitzero"`    // read the bucket as it was then
}

func (m Moment) query() url.Values {
	v := url.Values{}
	if m.Archive != "" {
		v.Set("archive", m.Archive)
	}
	if !m.Time.IsZero() {
		v.Set("time", m.Time.Format(time.RFC3339Nano))
	}
	if m.Branch != "" {
		v.Set("branch", m.Branch)
	}
	if m.Entry != 0 {
		v.Set("entry", fmt.Sprint(m.Entry))
	}
	if !m.AsOf.IsZero() {
		v.Set("as_of", m.AsOf.Format(time.RFC3339Nano))
	}
	return v
}

// RewindRequest makes a VM as it was at a moment.
type RewindRequest struct {
	Moment
	// As is the name of a new VM. Under its old name the VM gets its old definition. Under another one it has no network, no
	// backup and no archive. Without As, the VM itself is rewound.
	As    string `json:"as,omitempty"`
	Yes   bool   `json:"yes,omitempty"`  // to rewind the VM itself, to leave its partners out, or to start one whose original still writes to the archive
	Boot  bool   `json:"boot,omitempty"` // from its disks, instead of continuing with its memory
	Start bool   `json:"start,omitempty"`

	Disks      []Disk     `json:"disks,omitempty"`       // to be made for a new VM, in order; the default is replicated disks
	Networks   []string   `json:"networks,omitempty"`    // of a new VM
	FT         *bool      `json:"ft,omitempty"`          // of a new VM
	OtherDisks OtherDisks `json:"other_disks,omitempty"` // for the VM itself, as in RestoreSnapshotRequest

	DiscardPresent bool `json:"discard_present,omitempty"` // rewind the VM itself although its archive lacks its present state
	RewriteDisks   bool `json:"rewrite_disks,omitempty"`   // write every block of its disks, because they may be damaged
}

// ArchiveJob is a rewind or a verification. Only the daemon that does it knows of it.
type ArchiveJob struct {
	ID       string    `json:"id"`
	VM       string    `json:"vm"` // that is made or verified
	Time     time.Time `json:"time"`
	Phase    JobPhase  `json:"phase"`
	Progress           // of the phase
	Checks   int       `json:"checks"`            // hashes of the log that the replay has found equal
	Resumes  bool      `json:"resumes,omitempty"` // the VM has its memory
	Started  bool      `json:"started,omitempty"`
	Unread   bool      `json:"unread,omitempty"` // the blocks that the guest has not changed were neither read nor written
	Trial    *Trial    `json:"trial,omitempty"`  // of a verification, unless the VM was off
	Warnings []string  `json:"warnings,omitempty"`
	Error    string    `json:"error,omitempty"`
}

// JobPhase is what an ArchiveJob is doing.
type JobPhase string

// The phases, in their order. A job ends as done or failed.
const (
	JobWaiting   JobPhase = "waiting"
	JobReading   JobPhase = "reading"
	JobReplaying JobPhase = "replaying"
	JobFilling   JobPhase = "filling"
	JobDone      JobPhase = "done"
	JobFailed    JobPhase = "failed"
)

// DirectoryHeader is set in the answer for a guest's file that is a directory. The body then lists it.
const DirectoryHeader = "Tandem-Directory"

func archivePath(vm, rest string) string { return "/vms/" + url.PathEscape(vm) + "/archive" + rest }

// Archives lists the cluster's archives.
func (c *Client) Archives(ctx context.Context) (list []Archive, err error) {
	return list, c.call(ctx, "GET", "/archives", nil, &list)
}

// AddArchive adds an archive, or changes its credentials.
func (c *Client) AddArchive(ctx context.Context, q ArchiveRequest) (a Archive, err error) {
	return a, c.call(ctx, "POST", "/archives", q, &a)
}

// ConfirmArchiveKey shows that the key of an archive is kept elsewhere.
func (c *Client) ConfirmArchiveKey(ctx context.Context, name, key string) error {
	return c.call(ctx, "POST", "/archives/"+url.PathEscape(name)+"/confirm", ArchiveKey{key}, nil)
}

// RemoveArchive makes the cluster forget an archive. Its content stays.
func (c *Client) RemoveArchive(ctx context.Context, name string) error {
	return c.call(ctx, "DELETE", "/archives/"+url.PathEscape(name), nil, nil)
}

// ArchivedVMs lists the VMs of which an archive has a history. Unless asOf is zero, it reads the bucket as it was at that time.
func (c *Client) ArchivedVMs(ctx context.Context, name string, asOf time.Time) (vms []string, err error) {
	return vms, c.call(ctx, "GET", "/archives/"+url.PathEscape(name)+"/vms?"+Moment{AsOf: asOf}.query().Encode(), nil, &vms)
}

// Timeline returns what an archive has of a VM. The archive's name may be empty.
func (c *Client) Timeline(ctx context.Context, vm, archive string) (t Timeline, err error) {
	return c.TimelineIn(ctx, vm, Moment{Archive: archive}, false)
}

// TimelineIn is Timeline with the Archive and the AsOf of a moment. With refresh, the daemon lists all objects again.
func (c *Client) TimelineIn(ctx context.Context, vm string, in Moment, refresh bool) (t Timeline, err error) {
	v := in.query()
	if refresh {
		v.Set("refresh", "true")
	}
	return t, c.call(ctx, "GET", archivePath(vm, "?"+v.Encode()), nil, &t)
}

// Rewind begins a rewind.
func (c *Client) Rewind(ctx context.Context, vm string, q RewindRequest) (j ArchiveJob, err error) {
	return j, c.call(ctx, "POST", "/vms/"+url.PathEscape(vm)+"/rewind", q, &j)
}

// VerifyArchive begins to rehearse a restore.
func (c *Client) VerifyArchive(ctx context.Context, vm string, m Moment) (j ArchiveJob, err error) {
	return j, c.call(ctx, "POST", archivePath(vm, "/verify"), m, &j)
}

// ArchiveJob returns how far a job for the history of a VM is.
func (c *Client) ArchiveJob(ctx context.Context, vm, id string) (j ArchiveJob, err error) {
	return j, c.call(ctx, "GET", archivePath(vm, "/jobs/"+url.PathEscape(id)), nil, &j)
}

// ArchivedRecording returns a recording from a moment up to a time, which the caller closes.
func (c *Client) ArchivedRecording(ctx context.Context, vm string, from Moment, until time.Time) (io.ReadCloser, error) {
	v := from.query()
	v.Set("until", until.Format(time.RFC3339Nano))
	resp, err := c.do(ctx, "GET", archivePath(vm, "/recording?"+v.Encode()), nil)
	if err != nil {
		return nil, err
	}
	return resp.Body, nil
}

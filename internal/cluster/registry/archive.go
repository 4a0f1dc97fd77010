// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"time"

	"tandem/client"
)

// Archive is a place for the history of VMs, with its credentials and settings.
type Archive struct {
	ID         string `json:"id"` // stays while the address and the key do
	Address    string `json:"address"`
	AccessKey  string `json:"access_key,omitempty"`
	SecretKey  string `json:"secret_key,omitempty"`
	Key        string `json:"key"`
	AppendOnly bool   `json:"append_only,omitempty"`
	Confirmed  bool   `json:"confirmed,omitempty"` // an operator has shown that the key is kept elsewhere

	Proxy        string `json:"proxy,omitempty"`
	CA           string `json:"ca,omitempty"`
	UploadRate   uint64 `json:"upload_rate,omitempty"`
	DownloadRate uint64 `json:"download_rate,omitempty"`
	Interval     int64  `json:"interval_seconds,omitempty"`
}

// UploadEvery returns the time between two uploads of a busy VM's log.
func (a Archive) UploadEvery() time.Duration { return time.Duration(max(a.Interval, 1)) * time.Second }

// Archived is what the host of a VM's primary reports about the VM's archive. Any other server reports only Unready, Ready and Waiting.
type Archived struct {
	Archive string    `json:"archive"` // its ID
	Run     uint64    `json:"run"`
	Last    uint64    `json:"last,omitempty"` // the archive has the log up to this entry; 0 unless the log continues from there
	Saved   time.Time `json:"saved,omitzero"`
	Base    time.Time `json:"base,omitzero"`
	Copied  uint64    `json:"copied,omitempty"`
	Trouble string    `json:"trouble,omitempty"`
	Since   time.Time `json:"since,omitzero"` // of the trouble

	Proven  time.Time             `json:"proven,omitzero"`
	Damage  string                `json:"damage,omitempty"`
	Clock   string                `json:"clock,omitempty"`
	Rival   time.Time             `json:"rival,omitzero"` // when another VM last wrote to the history
	Traffic client.ArchiveTraffic `json:"traffic,omitzero"`
	Hosts   []uint32              `json:"hosts,omitempty"`   // the addresses from which the guest sends, as history.Host
	Unready string                `json:"unready,omitempty"` // why this host could not continue the history
	Ready   bool                  `json:"ready,omitempty"`   // it has shown that it could
	Waiting time.Time             `json:"waiting,omitzero"`  // since when it has log of an earlier primary to upload
}

// Arrival is what a host reports about the disks of a VM that it still fetches from an archive.
type Arrival struct {
	Archive string `json:"archive"` // its name
	Data    uint64 `json:"data"`    // an estimate of the bytes that the disks have there
	Trouble string `json:"trouble,omitempty"`
}

// ArchiveCheck records the last rehearsal of a restore from a VM's archive.
type ArchiveCheck struct {
	Began   time.Time `json:"began,omitzero"`
	Ended   time.Time `json:"ended,omitzero"`
	Error   string    `json:"error,omitempty"`
	Damaged time.Time `json:"damaged,omitzero"`  // when damage was last found; no new base builds on an earlier base
	Lacks   string    `json:"lacks,omitempty"`   // which older moments can't be restored, and why
	Failing string    `json:"failing,omitempty"` // the checks that the VM passes, and its copy in the trial has not
}

// SPDX-License-Identifier: Apache-2.0

// Package control is a replica process's door for people and for its daemon: a
// Unix socket with HTTP, and a file of events.
//
//	GET  /status                     a Status as JSON
//	GET  /console?recent=no          becomes a connection with the VM's console (Upgrade)
//	GET  /screen                     becomes a stream of the VM's screen (Upgrade; package viewer)
//	GET  /archive                    becomes the connection over which the VM is archived (Upgrade; package feed)
//	POST /poweroff                   pulls the plug: both copies of the VM end
//	POST /shutdown                   asks the guest to end, through its agent or else the power button
//	POST /reset                      presses the reset button
//	POST /on-crash-reset             this copy resets a guest that has crashed; /on-crash-report: it does not
//	POST /cpu-share?thousandths=N    bounds what the VM uses of one CPU
//	POST /memory?bytes=N             the guest is to run in so much memory
//	POST /switch?to=OWNER            a backup becomes the primary, this copy halts; without to, the oldest
//	POST /detach?backup=OWNER        that backup ends; without backup all do, and this copy goes on alone
//	POST /yield?why=TEXT             this copy ends at once, because its host can't serve the VM
//	POST /test-failover?confirm=yes  kills this process, so that the backup goes on
//	POST /resume, /report            what a disk refused is tried again, or told to the guest
//	POST /disk-attach?slot=N&disk=…  puts a disk into a drive; /disk-detach?slot=N takes it out
//	POST /drive-check?slot=N&disk=…  is refused unless that disk was attached there; without disk, unless the drive is empty
//	POST /disk-resize?slot=N&bytes=… makes a disk larger
//	POST /disk-move?slot=N&disk=…    moves a disk; /disk-settle?slot=N ends that, /disk-stay gives it up
//	POST /disk-verify?bytes=N        compares and repairs replicated disks, at N bytes a second; /disk-verify-stop ends that
//	POST /cdrom-insert?disk=FILE     puts an ISO image into the CD-ROM drive; /cdrom-eject takes it out; both take drive=1
//	POST /link-down?card=N           holds the link of a network card down; /link-up releases it
//	POST /ask?card=N&vlan=N&mac=…&ip=…  sends an ARP request to a neighbour, from the card's MAC address
//	POST /snapshot?number=N          keeps the VM as it is now, with its file systems frozen if it has an agent
//	POST /timers?timeout=…&max-lag=…   changes those of both copies
//	POST /identity                   an Identity as JSON: other certificates for the channel
//
// A command is answered when it is done: 202, or 409 and {"error": why} if it is not
// possible now, or was given up. All but status and on-crash are for the primary's copy.
//
// This package has the types and the client. The replica's end is package server, so that a daemon can ask
// without importing the machine.
package control

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"time"

	"tandem/client"
)

// Status is a replica's state. Times are in seconds.
type Status struct {
	Role           string  `json:"role"` // primary or backup
	State          string  `json:"state"`
	Epoch          uint64  `json:"epoch"`
	Wait           string  `json:"wait,omitempty"`
	Step           uint64  `json:"step"`
	GuestSeconds   float64 `json:"guest_seconds"`
	CPUShare       float64 `json:"cpu_share"`
	LagSeconds     float64 `json:"execution_lag_seconds"`
	RoundTrip      float64 `json:"round_trip_seconds"`
	LogSentBytes   uint64  `json:"log_sent_bytes"`
	LogBufferBytes int     `json:"log_buffer_bytes"`
	Entries        uint64  `json:"entries"`
	Last           uint64  `json:"last_entry"`
	Acknowledged   uint64  `json:"acknowledged_entry"`
	Executed       uint64  `json:"executed_entry"`
	HeldOutputs    int     `json:"held_outputs"`
	Released       uint64  `json:"released_output"`
	Failovers      uint64  `json:"failovers"`
	OutputDelay    float64 `json:"output_delay_seconds"` // sum over all outputs released
	Outputs        uint64  `json:"outputs_released"`

	// Of a primary, oldest first. With several backups the figures above are those of the worst.
	Backups     []Follower `json:"backups,omitempty"`
	Passive     []Follower `json:"passive,omitempty"`
	MoreBackups bool       `json:"more_backups,omitempty"` // it would accept an additional backup

	Laggard *Laggard `json:"laggard,omitempty"`

	Guest *Guest `json:"guest,omitempty"`
	Crash *Crash `json:"crash,omitempty"` // likewise

	PowerOns uint64 `json:"power_ons,omitempty"` // it changes with every reset of the guest

	// A primary's machine had to wait for the backup: its buffer was full, or the lag
	// too large.
	Waits    uint64             `json:"waits"`
	WaitTime float64            `json:"wait_seconds"`
	Waited   map[string]float64 `json:"wait_seconds_by_reason,omitempty"`
	Slowed   float64            `json:"slowed_seconds"` // beside that, by a smaller CPU share, so that the backup keeps up

	// Of the clone that is being sent, or was sent last.
	ClonePause float64 `json:"clone_pause_seconds"` // the guest stood still for it, at most, at a time
	CloneTime  float64 `json:"clone_seconds"`
	CloneBytes uint64  `json:"clone_sent_bytes"`
	CloneRound int     `json:"clone_round"`
	CloneLeft  int     `json:"clone_pages_left"`
	Clones     uint64  `json:"clones_sent"`

	// Of disks: blocks sent to bring the newest backup's own up to date, and what is left
	// of that; writes that waited for a read of the backup; a backup's requests that
	// failed at first.
	ResyncBytes uint64 `json:"resync_sent_bytes"`
	ResyncDone  uint64 `json:"resync_done_bytes"`
	ResyncLeft  uint64 `json:"resync_left_bytes"`
	Flushes     uint64 `json:"flushes,omitempty"`
	FlushWaits  uint64 `json:"flushes_waited,omitempty"`
	ReadWaits   uint64 `json:"writes_behind_reads"`
	DiskRetries uint64 `json:"disk_retries"`

	Screen bool `json:"screen,omitempty"` // the machine has one

	GuestAddress string `json:"guest_address,omitempty"` // IPv4, as the guest was seen to use it

	Addresses []CardAddress `json:"addresses,omitempty"` // at which the guest should answer
	Rehearsal *Rehearsal    `json:"rehearsal,omitempty"` // of a copy that was started with --rehearse
	Arrivals  []Arrival     `json:"arrivals,omitempty"`  // of a primary's routed cards

	Route    string           `json:"route,omitempty"` // the settings of the routed card
	Firewall Firewall         `json:"firewall,omitzero"`
	Dropped  []client.Dropped `json:"dropped,omitempty"`

	Agent       *client.GuestInfo `json:"agent,omitempty"`        // while the guest agent answers
	GuestFrozen bool              `json:"guest_frozen,omitempty"` // the agent has not confirmed a thaw in time

	Memory      uint64 `json:"memory_bytes"`       // that the guest is to run in
	MemoryGiven uint64 `json:"memory_given_bytes"` // that it does without

	DiskMove *client.DiskMove `json:"disk_move,omitempty"` // the newest

	Verification *Verification `json:"verification,omitempty"` // the newest

	DiskTrouble string `json:"disk_trouble,omitempty"` // the error of a disk, for a minute after the last one
	TroubleSlot int    `json:"trouble_slot,omitempty"` // that disk's slot plus one
	DiskFull    bool   `json:"disk_full,omitempty"`    // the VM is paused until there is space for that disk

	Snapshot *Snapshot `json:"snapshot,omitempty"` // the newest that this copy takes, or took

	CPULimit  float64 `json:"cpu_limit"`                 // of one CPU, set by the operator
	Operation string  `json:"operation,omitempty"`       // that is under way: switch or detach
	GivenUp   string  `json:"operation_error,omitempty"` // why the newest one was

	Holders []string `json:"holders,omitempty"` // see replica.Operation

	Timers Timers `json:"timers,omitzero"`
	Engine Engine `json:"engine"`

	Checkpoints *Checkpoints `json:"checkpoints,omitempty"` // only of a VM that has them

	Program string `json:"program,omitempty"`         // version of this process
	Machine uint32 `json:"machine_version,omitempty"` // that it runs

	Goroutines int `json:"goroutines"` // of this process

	Spun float64 `json:"spin_seconds"` // always 0, because no thread spins; scripts may read it
}

// Guest is what a guest has used since this copy became the VM.
type Guest struct {
	Busy        float64 `json:"cpu_seconds"` // of one CPU of the host, which all of the guest's share; on KVM, of all vCPUs
	DiskRead    uint64  `json:"disk_read_bytes"`
	DiskWritten uint64  `json:"disk_written_bytes"`
	Received    uint64  `json:"network_received_bytes"`
	Sent        uint64  `json:"network_sent_bytes"`
}

// Snapshot is one that is being taken, or was.
type Snapshot struct {
	Number uint64 `json:"number"`
	Name   string `json:"name,omitempty"`  // once it is whole
	Error  string `json:"error,omitempty"` // why it was given up
}

// Engine says how this copy's steps were executed, and what the translator did.
type Engine struct {
	Translated     uint64 `json:"translated_steps"`
	Direct         uint64 `json:"host_mmu_steps,omitempty"` // of those
	Interpreted    uint64 `json:"interpreted_steps"`
	Interrupts     uint64 `json:"interrupts"`
	Regions        uint64 `json:"regions,omitempty"`
	CodeBytes      int    `json:"code_bytes,omitempty"` // in use
	CodeCacheBytes int    `json:"code_cache_bytes,omitempty"`
	Resets         uint64 `json:"code_cache_resets,omitempty"`
	Entries        uint64 `json:"translated_entries,omitempty"` // from Go
	Refills        uint64 `json:"tlb_refills,omitempty"`
}

// Client asks the control socket of a replica.
type Client struct{ http, commands http.Client }

// NewClient returns a Client of the socket at path.
func NewClient(path string) *Client { return NewClientVia(new(net.Dialer).DialContext, path) }

// NewClientVia is NewClient with the function that connects to the socket.
func NewClientVia(dial func(ctx context.Context, network, address string) (net.Conn, error), path string) *Client {
	t := &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return dial(ctx, "unix", path)
		},
		IdleConnTimeout: idleTime,
	}
	return &Client{http.Client{Timeout: 2 * time.Second, Transport: t}, http.Client{Transport: t}}
}

// idleTime is how long a Client keeps a connection that it has no use for.
const idleTime = 5 * time.Second

// Status asks for the status.
func (c *Client) Status() (s Status, err error) {
	resp, err := c.http.Get("http://replica/status")
	if err != nil {
		return s, err
	}
	defer resp.Body.Close()
	return s, json.NewDecoder(io.LimitReader(resp.Body, 1<<20)).Decode(&s)
}

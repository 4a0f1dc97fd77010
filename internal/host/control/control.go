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
// The replica's own loop answers: Serve is called between turns, and Settle, so that
// nothing else ever touches a replica.
package control

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"tandem/client"
	"tandem/internal/core/ft"
	"tandem/internal/core/replica"
	"tandem/internal/host/agent"
)

// Program is the version of this program, which its main package knows.
var Program string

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

	Guest *Guest `json:"guest,omitempty"` // copies of older versions don't tell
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

	Agent       *client.GuestInfo `json:"agent,omitempty"`        // while the guest agent answers
	GuestFrozen bool              `json:"guest_frozen,omitempty"` // the agent has not confirmed a thaw in time

	Memory      uint64 `json:"memory_bytes"`       // that the guest is to run in
	MemoryGiven uint64 `json:"memory_given_bytes"` // that it does without

	DiskMove *client.DiskMove `json:"disk_move,omitempty"` // the newest

	Verification *Verification `json:"verification,omitempty"` // the newest

	DiskTrouble string `json:"disk_trouble,omitempty"` // the error of a disk, for a minute after the last one
	TroubleSlot int    `json:"trouble_slot,omitempty"` // that disk's slot plus one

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

// Server is the socket.
type Server struct {
	http http.Server
	ln   net.Listener
	done chan struct{}

	wake      func()
	kill      func() // this process
	join      Join
	viewers   viewers
	agent     atomic.Pointer[agent.Client]
	freezes   atomic.Bool // the agent does, for a snapshot
	rehearsal atomic.Pointer[func([]CardAddress) *Rehearsal]
	arrivals  atomic.Pointer[func() []Arrival]
	remains   atomic.Pointer[func() (Remains, error)]
	archive   atomic.Pointer[func(net.Conn)]
	under     *command // begun, not yet answered; the loop's

	mu      sync.Mutex
	become  func(Identity) error
	screen  JoinScreen
	status  Status
	taken   time.Time
	renewed chan struct{} // closed when the status is next taken; nil unless somebody has asked
	queue   []*command
	ended   bool // nobody serves any more
}

// Join lets somebody join the VM's console, who is shown what was printed last if
// recent says so; run serves the connection until it ends.
type Join func(recent bool) (run func(io.ReadWriteCloser), err error)

// Listen opens the socket at path for this process's user and for root; wake makes the replica's loop turn. Without join
// there is no console.
func Listen(path string, wake func(), join Join) (*Server, error) {
	os.Remove(path)
	ln, err := net.Listen("unix", path)
	if err != nil {
		return nil, err
	}
	s := &Server{ln: ownListener{ln}, wake: wake, join: join, kill: killSelf, done: make(chan struct{})}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /status", s.getStatus)
	mux.HandleFunc("GET /console", s.getConsole)
	mux.HandleFunc("GET /screen", s.getScreen)
	mux.HandleFunc("GET /archive", s.getArchive)
	mux.HandleFunc("GET /remains", s.getRemains)
	mux.HandleFunc("POST /frames", s.postFrames)
	mux.HandleFunc("POST /identity", s.postIdentity)
	mux.HandleFunc("GET /pipe", s.getPipe)
	mux.HandleFunc("POST /exec", s.postExec)
	mux.HandleFunc("POST /{command}", s.post)
	s.start(mux)
	return s, nil
}

func (s *Server) start(routes http.Handler) {
	s.http = http.Server{Handler: routes, ReadHeaderTimeout: 5 * time.Second}
	go func() {
		_ = s.http.Serve(s.ln) // it ends with Close
		close(s.done)
	}()
}

// lastWords is how long Close waits for answers to be written.
const lastWords = time.Second

// Close closes the socket, once what was asked is answered, and waits for its goroutine.
// The loop has ended.
func (s *Server) Close() error {
	s.end()
	ctx, cancel := context.WithTimeout(context.Background(), lastWords)
	defer cancel()
	err := s.http.Shutdown(ctx)
	if err != nil {
		err = s.http.Close()
	}
	<-s.done
	return err
}

func (s *Server) getStatus(w http.ResponseWriter, _ *http.Request) {
	st := s.current()
	st.Goroutines, st.Program = runtime.NumGoroutine(), Program
	if report := s.rehearsal.Load(); report != nil {
		st.Rehearsal = (*report)(st.Addresses)
	}
	if report := s.arrivals.Load(); report != nil {
		st.Arrivals = (*report)()
	}
	if a := s.agent.Load(); a != nil {
		st.Agent, st.GuestFrozen = a.Info(), a.Frozen()
	}
	w.Header().Set("Content-Type", "application/json")
	json.NewEncoder(w).Encode(st)
}

// Serve does what was asked for; the replica's loop calls it between turns. A nil
// Server does nothing.
func (s *Server) Serve(r *replica.Replica) {
	if s == nil {
		return
	}
	s.mu.Lock()
	s.renew(r)
	queue := s.queue
	s.queue = nil
	s.mu.Unlock()
	s.carryOut(r, queue)
}

func take(r *replica.Replica) Status {
	p, n := r.Status(), r.Stats()
	s := Status{
		Role: r.Role().String(), State: p.State.String(), Epoch: uint64(p.Epoch), Wait: p.Wait,
		CPUShare: float64(p.Share) / ft.FullShare, LagSeconds: seconds(p.Lag), RoundTrip: seconds(p.Trip),
		LogSentBytes: n.LogBytes, LogBufferBytes: p.LogBytes, Entries: n.Entries,
		Last: uint64(p.Last), Acknowledged: uint64(p.Acked), Executed: uint64(p.Backup.Executed),
		HeldOutputs: p.Held, Released: uint64(p.Released), Failovers: n.Failovers,
		OutputDelay: seconds(n.Delay), Outputs: n.Released,
		ClonePause: seconds(n.ClonePause), CloneTime: seconds(n.CloneTime), CloneBytes: n.CloneBytes,
		CloneRound: n.CloneRound, CloneLeft: n.CloneLeft, Clones: n.Clones,
		ResyncBytes: n.ResyncBytes, ResyncDone: n.ResyncDone, ResyncLeft: n.ResyncLeft, ReadWaits: n.ReadWaits, DiskRetries: n.DiskRetries,
		Flushes: n.Flushes, FlushWaits: n.FlushWaits,
		Waits: n.Waits, WaitTime: seconds(n.WaitTime), Slowed: seconds(n.Slowed), CPULimit: float64(r.CPUShare()) / ft.FullShare,
	}
	s.Guest = &Guest{seconds(n.Ran), n.Traffic.DiskRead, n.Traffic.DiskWritten, n.Traffic.Received, n.Traffic.Sent}
	s.Crash, s.Verification = crashOf(r), verificationOf(r)
	s.Backups, s.Passive = followersOf(r)
	s.MoreBackups, s.Laggard = r.HasRoom(), laggardOf(r)
	s.Memory, s.MemoryGiven = r.Memory()
	if t := r.DiskTrouble(); t.Text != "" {
		s.DiskTrouble, s.TroubleSlot = t.Text, t.Slot+1
	}
	s.Machine = r.MachineVersion()
	s.PowerOns = r.PowerOns()
	s.Timers = Timers{time.Duration(r.Timers().Timeout), time.Duration(r.Timers().Lag), p.Timeouts, time.Duration(p.Lateness)}
	s.Addresses = addressesOf(r)
	if ip, ok := r.GuestAddress(); ok {
		s.GuestAddress = netip.AddrFrom4(ip).String()
	}
	if m := r.Move(); m.Source != "" {
		s.DiskMove = &client.DiskMove{Phase: string(m.Phase), Slot: int(m.Slot), To: m.Source, Copied: m.Copied, Size: m.Size}
		if m.Err != nil {
			s.DiskMove.Error = m.Err.Error()
		}
	}
	if t := r.Snapshot(); t.Number > 0 {
		s.Snapshot = &Snapshot{Number: t.Number, Name: t.Name}
		if t.Err != nil {
			s.Snapshot.Error = t.Err.Error()
		}
	}
	if why := r.Paused(); why != "" {
		s.Wait = why
	}
	switch op := r.Operation(); {
	case op.Under:
		s.Operation = op.Name
	case op.Err != nil:
		s.GivenUp = op.Name + ": " + op.Err.Error()
	default:
		s.Holders = op.Holders
	}
	for why, t := range n.Waited {
		if s.Waited == nil {
			s.Waited = map[string]float64{}
		}
		s.Waited[why] = seconds(t)
	}
	if m := r.Machine(); m != nil {
		s.Step, s.GuestSeconds = uint64(m.Step()), float64(m.Time())/1e7
		s.Screen, s.Checkpoints = m.HasScreen(), checkpointsOf(r)
		n := m.Stats()
		s.Engine = Engine{
			Translated: n.Translated.Steps, Direct: n.Translated.Direct, Interpreted: n.Interpreted, Interrupts: n.Interrupts,
			Regions: n.Translated.Regions, CodeBytes: n.CodeUsed, CodeCacheBytes: n.CodeSize,
			Resets: n.Translated.Resets, Entries: n.Translated.Entries, Refills: n.Translated.Refills,
		}
	}
	return s
}

func seconds(t ft.Time) float64 { return float64(t) / float64(ft.Second) }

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

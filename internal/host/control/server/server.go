// SPDX-License-Identifier: Apache-2.0

// Package server answers at a replica's control socket, and writes its file of events. Package control has the
// protocol and the client.
//
// The replica's own loop answers: it calls Serve between turns and Settle after each, so that
// nothing else ever touches a replica.
package server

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
	"tandem/internal/host/control"
)

// Program is the version of this program, which its main package knows.
var Program string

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
	rehearsal atomic.Pointer[func([]control.CardAddress) *control.Rehearsal]
	arrivals  atomic.Pointer[func() []control.Arrival]
	card      atomic.Pointer[RoutedCard]
	remains   atomic.Pointer[func() (control.Remains, error)]
	archive   atomic.Pointer[func(net.Conn)]
	origin    atomic.Pointer[func(net.Conn)]
	under     *command // begun, not yet answered; the loop's

	mu      sync.Mutex
	become  func(control.Identity) error
	screen  JoinScreen
	status  control.Status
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
	mux.HandleFunc("GET /archive", stream(&s.archive, "this copy can't be archived"))
	mux.HandleFunc("GET /origin", stream(&s.origin, "this copy has no disks from an archive"))
	mux.HandleFunc("GET /remains", s.getRemains)
	mux.HandleFunc("POST /frames", s.postFrames)
	mux.HandleFunc("POST /identity", s.postIdentity)
	mux.HandleFunc("POST /"+string(control.CmdRoute), s.postRoute)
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
	if card := s.card.Load(); card != nil {
		st.Route = (*card).Route()
	}
	if a := s.agent.Load(); a != nil {
		st.Agent, st.GuestFrozen = a.Info(), a.Frozen()
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(st)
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

func take(r *replica.Replica) control.Status {
	p, n := r.Status(), r.Stats()
	s := control.Status{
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
	s.Guest = &control.Guest{Busy: seconds(n.Ran), DiskRead: n.Traffic.DiskRead, DiskWritten: n.Traffic.DiskWritten,
		Received: n.Traffic.Received, Sent: n.Traffic.Sent}
	s.Crash, s.Verification = crashOf(r), verificationOf(r)
	s.Backups, s.Passive = followersOf(r)
	s.MoreBackups, s.Laggard = r.HasRoom(), laggardOf(r)
	s.Memory, s.MemoryGiven = r.Memory()
	if t := r.DiskTrouble(); t.Text != "" {
		s.DiskTrouble, s.TroubleSlot, s.DiskFull = t.Text, t.Slot+1, t.Full
	}
	s.Machine = r.MachineVersion()
	s.PowerOns = r.PowerOns()
	s.Timers = control.Timers{Timeout: time.Duration(r.Timers().Timeout), MaxLag: time.Duration(r.Timers().Lag),
		Timeouts: p.Timeouts, Lateness: time.Duration(p.Lateness)}
	s.Addresses = addressesOf(r)
	s.Firewall, s.Dropped = firewallOf(r)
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
		s.Snapshot = &control.Snapshot{Number: t.Number, Name: t.Name}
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
		s.Engine = control.Engine{
			Translated: n.Translated.Steps, Direct: n.Translated.Direct, Interpreted: n.Interpreted, Interrupts: n.Interrupts,
			Regions: n.Translated.Regions, CodeBytes: n.CodeUsed, CodeCacheBytes: n.CodeSize,
			Resets: n.Translated.Resets, Entries: n.Translated.Entries, Refills: n.Translated.Refills,
		}
	}
	return s
}

func seconds(t ft.Time) float64 { return float64(t) / float64(ft.Second) }

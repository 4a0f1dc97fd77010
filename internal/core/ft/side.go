// SPDX-License-Identifier: Apache-2.0

package ft

import (
	"fmt"

	"tandem/internal/machine/event"
)

// # Why is a silent peer sometimes given more time?
//
// On a busy host a process may get no CPU for longer than the 300 ms timeout, and a needless failover leaves the VM
// unprotected. The peer's kernel tells the cases apart: it resets a dead process's connection, is silent if the host is
// dead, and keeps acknowledging TCP data for a starved process. Such a process gets four times the timeout, so a hung
// one is replaced only after 1.2 s. Safety does not depend on this, because only the process itself can renew a lease.
//
// A backup that is still loading also gets longer. No output waits for it, so a false alarm would only waste the clone.
//
// # Why do the copies change their timeout by a message, instead of by a new backup?
//
// Going back to a short timeout is an automatic action, and must not leave a healthy VM without a backup. The daemons
// can't tell the copies one by one, because the lease must stay shorter than the backup's timeout at every moment, and
// only the channel orders the two changes.

// base is what Primary and Backup have in common: a state, actions and a claim.
type base struct {
	cause   Cause // of the next change
	silence Time  // likewise
	cfg     Config
	state   State
	owned   event.Epoch // the primary's; the next one is what all copies may claim
	actions *outbox

	timeouts            int  // peers that were taken for lost without proof
	retryAt, retryAfter Time // of a claim or fence
}

func newBase(cfg Config, state State, owned event.Epoch) base {
	return base{cfg: cfg, state: state, owned: owned, actions: new(outbox)}
}

// outbox collects actions. Sends are the frequent ones, so they have memory that is used again.
type outbox struct {
	all   event.Outbox[Action]
	sends event.Outbox[Send]
}

func (o *outbox) take() []Action {
	o.sends.Take()
	return o.all.Take()
}

// side is one end of a channel, with its signs of life: a Backup, or a primary's Follower.
type side struct {
	base
	vm      uint64 // its hash, for heartbeats
	role    Role
	to      *Follower   // nil on a backup
	epoch   event.Epoch // that was next when the session began; Hello and heartbeats keep it
	session uint64
	timeout Time // that was in use when the session began; Hello keeps it too

	up     bool // there is a channel
	agreed bool // and the peer's Hello on it fits
	met    bool // agreed on some channel of this session

	life  detector
	beats struct {
		sent, heard uint64 // counters
		next        Time
	}
}

func newSide(now Time, b base, role Role) side {
	return side{base: b, vm: b.cfg.VM.Hash(), role: role, epoch: b.owned + 1, timeout: b.cfg.Timeout, life: detector{last: now}}
}

// Actions takes the actions that came up since the last call, in order. It is to
// be called after every other call, or after several that belong together.
// A later call reuses the slice.
func (s *base) Actions() []Action { return s.actions.take() }

// State returns what the side is doing.
func (s *base) State() State { return s.state }

func (s *base) ended() bool { return s.state == Off || s.state == Halted }

// paired reports whether there is a peer, as far as is known.
func (s *side) paired() bool {
	switch s.state {
	case Syncing, Protected, Following, Receiving, Replaying:
		return true
	case Rejoining: // a backup has no primary until one has spoken
		return s.role == RolePrimary
	}
	return false
}

func (s *base) do(a Action)    { s.actions.all.Add(a) }
func (s *side) send(m Message) { s.do(s.actions.sends.Add(Send{m, s.to})) }

func (s *base) change(to State, why string, args ...any) {
	c := Changed{From: s.state, To: to, Epoch: s.owned, Why: fmt.Sprintf(why, args...), Cause: s.cause, Silence: s.silence}
	s.silence = 0
	if s.state = to; to != Draining && to != Claiming && to != Fencing {
		s.cause = ""
	}
	s.do(c)
}

// Heard reports any authenticated byte from the peer, such as a part of a
// message that is still arriving. Receive and Heartbeat imply it.
func (s *side) Heard(now Time) {
	if s.paired() {
		s.life.heard(now, s.cfg.MaxGap)
	}
}

// HostAlive reports that the peer says nothing, while its host acknowledges what is sent to
// it and its process has not ended: it may be starved of CPU, or stopped for a moment.
// That is no life, but a reason for patience. Outputs don't leave for it: the lease
// needs an echo.
func (s *side) HostAlive(now Time) {
	if s.paired() {
		s.life.run(now, s.cfg.MaxGap)
		s.life.hostSilence = 0
	}
}

// Heartbeat hands over a heartbeat from the peer's UDP port that DecodeHeartbeat
// has found to be authentic. Old ones are ignored: a replayed packet is no life.
func (s *side) Heartbeat(now Time, h Heartbeat) { s.heartbeat(now, h) }

// heartbeat reports whether a live peer asked for an answer, and has one.
func (s *side) heartbeat(now Time, h Heartbeat) (asked bool) {
	if !s.paired() || h.VM != s.vm || h.Epoch != s.epoch ||
		h.Role == s.role || h.Counter <= s.beats.heard {
		return false
	}
	s.beats.heard = h.Counter
	s.life.heard(now, s.cfg.MaxGap)
	if h.Probe {
		s.beat(now, false)
	}
	return h.Probe
}

// patient is how long a side waits for a sign of life before it asks for one. It has time for
// the answer, and then some.
func (s *side) patient() Time { return s.cfg.Timeout / 3 }

// beat sends a heartbeat. To a dead process each one is a probe; with probe set a
// live one answers at once.
func (s *side) beat(now Time, probe bool) {
	s.beats.sent++
	s.beats.next = now + s.cfg.BeatEvery
	if !s.up {
		s.beats.next = now + s.cfg.ProbeEvery
	}
	s.do(Beat{Heartbeat{
		VM: s.vm, Epoch: s.epoch, Counter: s.beats.sent, Role: s.role, Probe: probe,
	}, s.to})
}

// connected opens the channel with our Hello.
func (s *side) connected(now Time, seq event.Seq, step event.Step) {
	s.life.run(now, s.cfg.MaxGap)
	s.up, s.agreed = true, false
	s.send(s.hello(seq, step))
}

func (s *side) hello(seq event.Seq, step event.Step) Hello {
	return Hello{
		Version: ProtocolVersion, Role: s.role, Machine: s.cfg.Machine, VM: s.cfg.VM, Arbiter: s.cfg.Arbiter, Epoch: s.epoch,
		Session: s.session, Timeout: s.timeout, Buffer: uint64(s.cfg.LogBuffer), Seq: seq, Step: step,
	}
}

// agree holds the peer's Hello against ours.
func (s *side) agree(peer Hello) error {
	if s.agreed {
		return fmt.Errorf("the %s sent its handshake twice", peer.Role)
	}
	if err := s.hello(0, 0).check(peer); err != nil {
		return err
	}
	s.agreed, s.met = true, true
	s.life.broken, s.life.down = false, 0
	return nil
}

// disconnected notes the end of the channel and looks for the peer at once.
func (s *side) disconnected(now Time) {
	s.life.run(now, s.cfg.MaxGap)
	s.up, s.agreed = false, false
	if s.met {
		s.life.broken = true
		s.beat(now, true)
		s.do(Dial{s.to})
	}
}

func (s *side) hangup() {
	if s.up {
		s.do(Hangup{s.to})
	}
	s.up, s.agreed = false, false
}

func (s *side) bye(b Bye) {
	if s.up {
		s.send(b)
	}
	s.hangup()
}

// verdict says why the peer must be taken for lost, or nothing.
func (s *side) verdict(timeout Time) string {
	d := &s.life
	switch {
	case !s.met:
		return "" // whoever connects the two has a timeout of its own
	case !s.up && d.unreachable:
		return "its process is gone"
	case d.silence >= timeout && d.hostSilence >= timeout:
		return fmt.Sprintf("silent for %d ms", d.silence/Millisecond)
	case d.silence >= s.hung(timeout):
		return fmt.Sprintf("hung: its host answers, but the process has been silent for %d ms", d.silence/Millisecond)
	case d.down >= timeout:
		return fmt.Sprintf("it is alive, but the logging channel has been down for %d ms", d.down/Millisecond)
	}
	return ""
}

// hungTimes is how many times longer a peer may be silent while its host answers.
const hungTimes = 4

// hung is the silence after which a peer is lost though its host answers.
func (s *side) hung(timeout Time) Time { return max(timeout, min(hungTimes*timeout, s.cfg.Stall)) }

// doom is when the verdict will be passed if nothing is heard, as far as can be
// said now.
func (s *side) doom(timeout Time) Time {
	d := &s.life
	left := max(timeout-d.silence, min(timeout-d.hostSilence, s.hung(timeout)-d.silence))
	if d.broken {
		left = min(left, timeout-d.down)
	}
	return d.last + left
}

// tick lets the detector run and sends the heartbeats that are due.
func (s *side) tick(now Time) {
	s.life.run(now, s.cfg.MaxGap)
	if s.met && now >= s.beats.next {
		s.beat(now, !s.up || s.life.silence >= s.patient())
	}
}

// putOff asks again later, and later each time.
func (s *base) putOff(now Time) {
	s.retryAfter = min(max(2*s.retryAfter, s.cfg.ClaimRetry), s.cfg.ClaimRetryMax)
	s.retryAt = now + s.retryAfter
}

// detector adds up the time in which it ran and saw no life (design §5, rule 5):
// a process that was stopped has not been listening, and what it finds in its
// sockets when it wakes counts before its watch does.
type detector struct {
	gaps        gaps
	last        Time // of the calls to run
	silence     Time // since the last sign of life
	hostSilence Time // since the last sign of its host, which a sign of life is too
	broken      bool // the channel is
	down        Time // for so long
	unreachable bool // "port unreachable" came after the last sign of life
}

// run counts the time since the last call, but at most so much of it.
func (d *detector) run(now, most Time) {
	gap := min(max(now-d.last, 0), most)
	d.last = max(d.last, now)
	d.silence += gap
	d.hostSilence += gap
	if d.broken {
		d.down += gap
	}
}

func (d *detector) heard(now, most Time) {
	d.run(now, most)
	d.gaps.heard(now)
	d.silence, d.hostSilence, d.unreachable = 0, 0, false
}

// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"encoding/binary"
	"errors"

	"tandem/internal/core/ft"
	"tandem/internal/core/migrate"
	"tandem/internal/core/replay"
	"tandem/internal/core/replica/report"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
)

// A backup begins with a primary's first word, and takes in its machine.

// redialEvery is how often a backup dials whose connection ends before anything was
// said: it reached a copy that is no primary, or is none any more.
const redialEvery = 100 * ft.Millisecond

// awaitPrimary looks for a primary that has not spoken yet.
func (r *backup) awaitPrimary() (next ft.Time) {
	if r.redial == 0 {
		return ft.Never
	}
	if r.now < r.redial {
		return r.redial
	}
	r.redial = 0
	r.w.Channel.Hangup() // a connection on which nothing was said
	r.w.Channel.Redial()
	return ft.Never
}

// message implements role.
func (r *backup) message(_ *line, m ft.Message) error {
	if bye, ok := m.(ft.Bye); ok && bye.Why == ft.Refused && r.ft == nil {
		r.fail(errors.New("refused by the primary: " + bye.Text))
	}
	if hello, ok := m.(ft.Hello); ok && r.ft == nil {
		if err := r.begin(hello); err != nil {
			return err
		}
	}
	if bye, ok := m.(ft.Bye); ok && bye.Why == ft.Occupied && r.ft != nil && r.m == nil && r.target == nil {
		r.report(Event{Kind: report.Trouble, Text: bye.Text})
		r.w.Channel.Hangup()
		r.ft, r.side, r.redial = nil, nil, r.now+redialEvery
	}
	if log, ok := m.(ft.Entries); ok && r.m != nil {
		r.pace.receive(log.Entries, r.clock())
	}
	if r.ft != nil {
		r.ft.Receive(r.now, m)
	}
	return nil
}

// begin takes up the protocol. The primary speaks first: only now is it known which epoch
// it owns, and which machine it runs.
func (r *backup) begin(hello ft.Hello) (err error) {
	cfg := r.cfg.FT
	if version := uint32(hello.Machine); uint64(version) == hello.Machine && machine.Runs(version) {
		cfg.Machine = hello.Machine
	}
	if cfg.Passive {
		cfg.Arbiter = hello.Arbiter
		cfg = cfg.WithTimeout(hello.Timeout)
	}
	if r.cfg.FollowsTimeout {
		cfg = cfg.WithTimers(ft.Timers{Timeout: hello.Timeout, Lag: cfg.LagStop})
	}
	b, err := ft.NewBackup(r.now, cfg, hello.Epoch-1)
	if err != nil {
		return err
	}
	r.ft, r.side = b, b
	b.Connected(r.now)
	return nil
}

// packet implements role.
func (r *backup) packet(_ *line, kind byte, b []byte) error {
	if kind == packetFirewall {
		return r.firewall.Apply(b, r.now)
	}
	if r.ft == nil {
		return unknownPacket(kind)
	}
	r.ft.Heard(r.now)
	switch {
	case kind == packetPart:
		return r.clonePart(b)
	case kind == packetLast && len(b) >= 8:
		return r.cloneLast(event.Seq(binary.LittleEndian.Uint64(b)), b[8:])
	case kind == packetDisk && !r.passive():
		return r.diskPart(b)
	case kind == packetRelay: // the primary has learned the outcome of the claim before this copy
		return r.TakeRelayed(b)
	case kind == packetStations:
		return r.announcer.merge(b)
	}
	return unknownPacket(kind)
}

func (r *backup) clonePart(part []byte) error {
	if r.target == nil {
		if r.rep != nil {
			return errors.New("the VM's state was sent twice")
		}
		target, err := migrate.NewTarget(r.newRAM)
		if err != nil {
			return err
		}
		r.target, target.Kept = target, r.w.Kept
	}
	_, err := r.target.Part(part)
	return err
}

func (r *backup) newRAM(size uint64) (b []byte, err error) {
	r.ram, err = r.w.RAM(size)
	return r.ram, err
}

// cloneLast completes the machine and begins to replay.
func (r *backup) cloneLast(seq event.Seq, part []byte) error {
	if r.target == nil {
		return errors.New("a state transfer ended that never began")
	}
	m, err := r.target.Part(part)
	if err != nil {
		return err
	}
	if m == nil {
		return errors.New("the state transfer is incomplete")
	}
	if r.w.Engine != nil {
		if err := r.w.Engine(m); err != nil {
			return err
		}
	}
	if err := r.prepare(m); err != nil {
		return err
	}
	r.m, r.target = m, nil
	r.rep = replay.NewReplayer(replayed(m), seq, m.LastOutput())
	if r.passive() {
		r.observe()
		return nil
	}
	r.rep.Applied, r.rep.Ready = r.applied, r.ready
	r.pace.start(m, r.now)
	r.noteMedia()
	r.tellLoaded()
	return nil
}

// sendTags tells the primary of some more memory that this copy has already, and reports whether it has.
func (r *backup) sendTags() bool {
	if r.target == nil || r.done != nil {
		return false
	}
	b, ok := r.target.Tags(append(r.outgoing[:0], packetTags))
	if ok {
		r.send(r.lines[0], b)
	}
	return ok
}

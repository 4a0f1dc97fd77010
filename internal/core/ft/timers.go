// SPDX-License-Identifier: Apache-2.0

package ft

import "errors"

// Timers are the times of a pair that can change while it runs (rule 18). As a Message, they tell a backup to use them,
// and the backup sends them back once it does.
//
//	primary                                             backup
//	the shorter lease and heartbeats,   ── Timers ──►
//	the longer timeout                                  the new timers
//	the new timers                      ◄── Timers ──
type Timers struct{ Timeout, Lag Time }

func (Timers) message() {}

// Timers returns the config's.
func (c *Config) Timers() Timers { return Timers{c.Timeout, c.LagStop} }

// WithTimers returns the config with other timers, which may be longer or shorter.
func (c Config) WithTimers(t Timers) Config {
	usual := Defaults()
	c.BeatEvery, c.MaxGap, c.ClockAfter, c.AckEvery = usual.BeatEvery, usual.MaxGap, usual.ClockAfter, usual.AckEvery
	return c.WithTimeout(t.Timeout).WithLag(t.Lag)
}

// Timers returns those that this side uses, or is changing to.
func (s *base) Timers() Timers { return s.cfg.Timers() }

// SetTimers changes the timers of this copy, and then those of its backups.
func (p *Primary) SetTimers(t Timers) error {
	cfg := p.cfg.WithTimers(t)
	if err := cfg.Validate(); err != nil {
		return err
	}
	p.cfg = cfg
	return nil
}

// proposeTimers begins a change if one is due. Until it ends, the follower's config is safe with either timers at the backup.
func (f *Follower) proposeTimers(now Time) {
	if f.Timers() == f.p.Timers() || f.proposed != (Timers{}) || !f.agreed || f.who.Passive {
		return
	}
	was, next := f.cfg, f.p.cfg
	f.cfg = was.WithTimers(Timers{min(was.Timeout, next.Timeout), max(was.LagStop, next.LagStop)})
	f.cfg.PrimaryTimeout = max(was.PrimaryTimeout, next.PrimaryTimeout)
	f.lease -= was.Lease - f.cfg.Lease
	f.proposed, f.beats.next = next.Timers(), now
	f.send(f.proposed)
}

func (f *Follower) confirmTimers(t Timers) error {
	if !f.agreed || t != f.proposed || t == (Timers{}) {
		return errors.New("it confirmed timers that were not proposed")
	}
	f.cfg, f.proposed = f.cfg.WithTimers(t), Timers{}
	return nil
}

func (b *Backup) adoptTimers(now Time, t Timers) error {
	cfg := b.cfg.WithTimers(t)
	if !b.agreed || cfg.Validate() != nil {
		return errors.New("the primary sent timers that are not valid, or at an unexpected time")
	}
	b.cfg, b.beats.next = cfg, now
	b.send(t)
	return nil
}

// gapMemory is how long gaps remembers the longest one.
const gapMemory = 10 * Second

// gaps measures the time between two signs of life. Unlike the detector, it counts the time in which this side did not run.
type gaps struct{ last, longest, at Time }

func (g *gaps) heard(now Time) {
	if gap := now - g.last; g.last != 0 && (gap > g.longest || now-g.at > gapMemory) {
		g.longest, g.at = gap, now
	}
	g.last = now
}

// lateness is by how much a backup's heartbeat was late at most, in the last seconds.
func (p *Primary) lateness() (most Time) {
	for _, f := range p.followers {
		if f.holding {
			most = max(most, f.life.gaps.longest-f.cfg.BeatEvery)
		}
	}
	return most
}

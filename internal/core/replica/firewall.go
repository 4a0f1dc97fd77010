// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"tandem/internal/core/drops"
	"tandem/internal/core/firewall"
	"tandem/internal/machine/event"
)

// Under checkpoints a backup sees none of the guest's frames, so the primary tells it what its firewall learns. It does that
// before it holds the frame. A backup that knows of the frame's release therefore knows its connection, and one that does not holds
// the frame itself when it takes over.

// Firewall is the state of a copy's firewall.
type Firewall struct {
	Rules       []firewall.Rule
	Connections int
	Dropped     []drops.Total
}

// Firewall returns the rules in force, and what they have done.
func (r *Replica) Firewall() Firewall {
	return Firewall{r.firewall.Rules(), r.firewall.Connections(), r.w.Dropped.Totals()}
}

// SetRules changes the rules of a primary and its backups.
func (r *Replica) SetRules(rules []firewall.Rule) error {
	p, isPrimary := r.role.(*primary)
	if !isPrimary {
		return refused("this copy is a backup: ask the VM's primary")
	}
	r.firewall.SetRules(rules)
	p.shareFirewall()
	return nil
}

// track shows the firewall an output before it is held.
func (r *primary) track(o event.OutputBody) {
	if f, ok := o.(event.FrameOut); ok {
		r.firewall.Sent(f.Device, f.Frame.Data, r.now)
		r.shareFirewall()
	}
}

// shareFirewall sends the backups what has changed, and a new one everything.
func (r *primary) shareFirewall() {
	changes := r.firewall.Changes()
	for _, l := range r.lines {
		if l.follower == nil || l.follower.Peer().Passive {
			continue
		}
		updates := changes
		if !l.mirrored {
			l.mirrored, updates = true, r.firewall.Whole()
		}
		for _, u := range updates {
			r.send(l, append(append(r.outgoing[:0], packetFirewall), u...))
		}
	}
}

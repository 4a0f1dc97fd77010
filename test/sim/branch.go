// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"slices"

	"tandem/internal/core/world"
)

// branch returns the end of a listener that a dialer's connections belong to. As in package host/link, each dialer other than the
// first backup gets an end of its own.
func (e *End) branch(dialer *End) *End {
	if !dialer.Self.Apart() {
		return e
	}
	if i := slices.IndexFunc(e.owner.links, func(b *End) bool { return b.serves == dialer }); i >= 0 {
		return e.owner.links[i]
	}
	b := &End{n: e.n, owner: e.owner, open: true, serves: dialer}
	e.owner.links = append(e.owner.links, b)
	e.put(nil, world.ChannelEvent{Kind: world.Joined, Channel: b})
	return b
}

// Release implements world.Channel.
func (e *End) Release() {
	if e.serves != nil {
		e.Hangup()
		e.owner.links = slices.DeleteFunc(slices.Clone(e.owner.links), func(b *End) bool { return b == e })
	}
}

// Follow implements world.Channel. An end's address is the name of its process.
func (e *End) Follow(address string) {
	e.Hangup()
	e.to, e.Self.Rejoins = e.n.byAddress[address], true
	e.Redial()
}

// Primary returns the process that an end dials, nil if there is none.
func (e *End) Primary() *Process {
	if e.to == nil {
		return nil
	}
	return e.to.owner
}

// ResetAll breaks all connections of the end's process.
func (e *End) ResetAll() {
	for _, b := range e.owner.links {
		b.Reset()
	}
}

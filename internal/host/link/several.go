// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"regexp"
	"slices"
	"time"

	"tandem/internal/core/world"
)

// A primary may have several followers at one address. An additional backup, a passive follower and a
// backup that rejoins each get a Link of their own, which the listener announces as world.Joined.
//
// A dialer follows its greeting with an introduction:
//
//	0  1  flags: 1 additional, 2 passive, 4 rejoins, 8 reuses memory; the others are 0
//	1  1  length of the name, and the name
//	   1  length of the address at which the dialer listens, and the address
const (
	flagAdditional = 1 << iota
	flagPassive
	flagRejoins
	flagReuses
)

// maxBranches bounds the further links of a listener. It is more than a primary accepts, so that a peer
// too many learns why it is refused.
const maxBranches = 8

// rejoinRetry is the longest pause between two attempts to reach a new primary, whose outputs wait.
const rejoinRetry = 20 * time.Millisecond

var validName = regexp.MustCompile(`^[!-~]{0,128}$`)

func sendIntroduction(w io.Writer, who world.Peer) error {
	var flags byte
	for i, set := range []bool{who.Additional, who.Passive, who.Rejoins, who.Reuses} {
		if set {
			flags |= 1 << i
		}
	}
	b := []byte{flags}
	for _, s := range []string{who.Name, who.Address} {
		b = append(append(b, byte(len(s))), s...)
	}
	_, err := w.Write(b)
	return err
}

// receiveIntroduction reads who a peer is. If it listens on all its addresses, the other copies are
// to use the one that it came from.
func receiveIntroduction(r io.Reader, from netip.Addr) (who world.Peer, err error) {
	var b [1]byte
	if _, err := io.ReadFull(r, b[:]); err != nil {
		return who, err
	}
	who = world.Peer{Additional: b[0]&flagAdditional != 0, Passive: b[0]&flagPassive != 0, Rejoins: b[0]&flagRejoins != 0, Reuses: b[0]&flagReuses != 0}
	if b[0] >= 2*flagReuses {
		return who, fmt.Errorf("the peer introduced itself with the unknown flags %#x", b[0])
	}
	for _, s := range []*string{&who.Name, &who.Address} {
		if _, err := io.ReadFull(r, b[:]); err != nil {
			return who, err
		}
		text := make([]byte, b[0])
		if _, err := io.ReadFull(r, text); err != nil {
			return who, err
		}
		*s = string(text)
	}
	if !validName.MatchString(who.Name) {
		return who, errors.New("the peer's token is not 128 printable characters at most")
	}
	if who.Address == "" {
		return who, nil
	}
	at, err := netip.ParseAddrPort(who.Address)
	if err != nil {
		return who, fmt.Errorf("the peer announced an invalid address: %w", err)
	}
	if at.Addr().IsUnspecified() {
		who.Address = netip.AddrPortFrom(from, at.Port()).String()
	}
	return who, nil
}

// branch returns the link that a peer's connections belong to.
func (l *Link) branch(c *conn) (*Link, error) {
	if !c.who.Apart() {
		return l, nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := slices.IndexFunc(l.branches, func(b *Link) bool { return b.id == c.peer }); i >= 0 {
		return l.branches[i], nil
	}
	if len(l.branches) == maxBranches {
		return nil, errBusy
	}
	b := &Link{cfg: l.cfg, id: c.peer, loop: l.loop, born: l.born, wg: l.wg, trunk: l}
	b.ctx, b.stop = context.WithCancel(l.ctx)
	b.welcomes.Store(true)
	l.branches = append(l.branches, b)
	return b, nil
}

// settle tells the caller of a new branch once it has a connection, and forgets one that got none.
func (l *Link) settle(connected bool) {
	switch {
	case l.trunk == nil:
	case connected && !l.shown.Swap(true):
		l.trunk.announce(news{branch: l})
	case !l.shown.Load():
		l.prune()
	}
}

func (l *Link) prune() {
	l.stop()
	t := l.trunk
	t.mu.Lock()
	defer t.mu.Unlock()
	t.branches = slices.DeleteFunc(t.branches, func(b *Link) bool { return b == l })
}

// Release implements world.Channel. The socket for heartbeats must go in any case: it would take
// those of the next process that has the same address.
func (l *Link) Release() {
	if l.trunk != nil {
		l.Hangup()
		l.prune()
		l.discard()
		return
	}
	var beats []*beat
	l.mu.Lock()
	if len(l.news) == 0 && (l.live == nil || l.live.over.Load()) {
		beats, l.beats = l.beats, nil
	}
	l.mu.Unlock()
	if beats != nil {
		l.closeBeats(beats)
	}
}

// target is the primary that a dialer connects to.
type target struct {
	address string
	rejoins bool
	ctx     context.Context
	cancel  context.CancelFunc
}

func (l *Link) aim(address string, rejoins bool) {
	t := &target{address: address, rejoins: rejoins}
	t.ctx, t.cancel = context.WithCancel(l.ctx)
	if old := l.target.Swap(t); old != nil {
		old.cancel()
	}
	l.Redial()
}

// Follow implements world.Channel.
func (l *Link) Follow(address string) {
	l.Hangup()
	l.aim(address, true)
}

// self is how a dialer introduces itself.
func (l *Link) self(t *target) world.Peer {
	who := world.Peer{Additional: l.cfg.Additional, Passive: l.cfg.Passive, Rejoins: t.rejoins, Reuses: l.cfg.Reuses}
	if who.Name = l.cfg.Name; l.listener != nil {
		who.Address = unmap(l.listener.Addr()).String()
	}
	return who
}

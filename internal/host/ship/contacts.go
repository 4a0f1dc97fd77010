// SPDX-License-Identifier: Apache-2.0

package ship

import (
	"context"
	"maps"
	"slices"
	"time"

	"tandem/internal/base/async"
	"tandem/internal/core/history"
	"tandem/internal/services/archive"
)

const (
	// maxOwn and maxPeers bound the addresses that a guest can make its Writer remember.
	maxOwn   = 32
	maxPeers = 1 << 16
	// peerTime is how long an address is remembered that belongs to no VM yet, because its owner's server has still to report it.
	peerTime history.Millis = 10_000
)

// talk is whom the guest has exchanged packets with lately.
type talk struct {
	own   []history.Host
	peers map[history.Host]archive.Contact
	last  history.Millis
}

func (t *talk) add(k *history.Chunk) {
	if t.last = k.Time; t.peers == nil {
		t.peers = map[history.Host]archive.Contact{}
	}
	for _, p := range k.Packets {
		peer := p.From
		if p.Sent {
			peer = p.To
		}
		if p.Sent && p.From != 0 && len(t.own) < maxOwn && !slices.Contains(t.own, p.From) {
			t.own = append(t.own, p.From)
		}
		switch c, known := t.peers[peer]; {
		case p.To == 0, !known && len(t.peers) >= maxPeers:
		case p.Sent && c.Told != k.Time:
			t.peers[peer] = archive.Contact{Heard: c.Heard, Told: k.Time}
		case !p.Sent && c.Heard != k.Time:
			t.peers[peer] = archive.Contact{Heard: k.Time, Told: c.Told}
		}
	}
}

// addTo adds the addresses and the partners to a record, and forgets the peers that have been silent.
func (t *talk) addTo(c *archive.Contacts, owners map[history.Host][]string) {
	if len(t.own) > 0 {
		c.Hosts = slices.Clone(t.own)
	}
	for host, now := range t.peers {
		for _, vm := range owners[host] {
			was := c.Partners[vm]
			c.Partners[vm] = archive.Contact{Heard: max(was.Heard, now.Heard), Told: max(was.Told, now.Told)}
		}
		if now.Last()+peerTime < t.last {
			delete(t.peers, host)
		}
	}
}

// keepContacts records the guest's contacts in the archive. After an error it tries again, and the spool reports the trouble.
func (w *Writer) keepContacts(ctx context.Context) {
	ctx = archive.RetryFor(ctx, archive.ShortRetry)
	var stored *archive.Contacts
	now := archive.Contacts{Partners: map[string]archive.Contact{}}
	for async.Sleep(ctx, time.Second) {
		owners := w.VM.Owners()
		w.mu.Lock()
		w.talk.addTo(&now, owners)
		w.mu.Unlock()
		if stored == nil {
			stored = w.loadContacts(ctx, now.Partners)
		}
		if stored == nil || !areDue(now, *stored) {
			continue
		}
		next := archive.Contacts{Hosts: now.Hosts, Partners: maps.Clone(now.Partners), Time: max(archive.Now(), stored.Time+1)}
		if w.History.NoteContacts(ctx, next) == nil {
			stored = &next
		}
	}
}

// loadContacts returns the newest record, or nil after an error. It adds what only that knows to some partners.
func (w *Writer) loadContacts(ctx context.Context, partners map[string]archive.Contact) *archive.Contacts {
	stored, err := w.History.Contacts(ctx, w.Branch)
	if err != nil {
		return nil
	}
	for vm, was := range stored.Partners {
		partners[vm] = archive.Contact{Heard: max(was.Heard, partners[vm].Heard), Told: max(was.Told, partners[vm].Told)}
	}
	return &stored
}

// areDue reports whether contacts must be recorded: at once for an address or after a silence, and otherwise now and then.
func areDue(now, stored archive.Contacts) bool {
	due := slices.ContainsFunc(now.Hosts, func(h history.Host) bool { return !slices.Contains(stored.Hosts, h) })
	for vm, c := range now.Partners {
		was := stored.Partners[vm]
		due = due || c.Last() > was.Last()+archive.ContactsEvery || c != was && archive.Now() > stored.Time+archive.ContactsEvery
	}
	return due
}

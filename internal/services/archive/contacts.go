// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"

	"tandem/internal/core/history"
)

const contactsDir = "contacts/"

// ContactsEvery is the least time between two records of a VM's contacts, unless it has a new partner. So the times in the newest
// record may be early by that much.
const ContactsEvery history.Millis = 60_000

// Contacts sums up the packets in a branch's log, so that nobody has to read all of that to learn who has talked to whom.
type Contacts struct {
	Hosts    []history.Host     `json:"hosts"`    // the addresses from which the guest sends
	Partners map[string]Contact `json:"partners"` // by the VM's name

	Time history.Millis `json:"-"` // of the record, or 0 if there is none
}

// Contact says when a guest has last received a packet from another one, and when it has last sent it one.
type Contact struct {
	Heard history.Millis `json:"heard,omitempty"`
	Told  history.Millis `json:"told,omitempty"`
}

// Last returns the later of both.
func (c Contact) Last() history.Millis { return max(c.Heard, c.Told) }

// NoteContacts records the contacts of the author's branch.
func (h *History) NoteContacts(ctx context.Context, c Contacts) error {
	return series{h, contactsDir, h.own.Branch.Text()}.put(ctx, c.Time, c)
}

// Contacts returns the newest record of a branch.
func (h *History) Contacts(ctx context.Context, branch Branch) (c Contacts, err error) {
	c.Time, err = series{h, contactsDir, branch.Text()}.get(ctx, Forever, &c)
	return c, err
}

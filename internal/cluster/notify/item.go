// SPDX-License-Identifier: Apache-2.0

package notify

import (
	"fmt"
	"slices"
	"time"

	"tandem/client"
)

// Kind says what an item is about.
type Kind string

// These kinds last until they are resolved.
const (
	Outage      Kind = "outage"
	Unprotected Kind = "unprotected"
	Down        Kind = "down" // a VM that does not run, or whose guest does not answer
	Unstable    Kind = "unstable"
	LowSpace    Kind = "low-space"

	ArchiveBehind   Kind = "archive-behind"
	ArchiveUnproven Kind = "archive-unproven"
	ArchiveKey      Kind = "archive-key"
	ArchiveAtRisk   Kind = "archive-at-risk"

	PoweredOff       Kind = "powered-off"
	Attention        Kind = "attention" // a condition that none of the other kinds reports
	TargetFailing    Kind = "target-failing"
	ClusterAttention Kind = "cluster-attention" // like Attention, but about no single VM
)

// IsOther reports whether a kind lasts, and is about neither an outage nor a VM's protection.
func (k Kind) IsOther() bool {
	return slices.Contains([]Kind{LowSpace, ArchiveBehind, ArchiveUnproven, ArchiveKey, ArchiveAtRisk, PoweredOff, Attention, TargetFailing, ClusterAttention}, k)
}

// These kinds happen once.
const (
	Failover       Kind = "failover"
	Restarted      Kind = "restarted"
	Diverged       Kind = "diverged"
	Crashed        Kind = "crash"
	RebootLoop     Kind = "reboot-loop"
	GuestFrozen    Kind = "guest-frozen"
	DiskDamaged    Kind = "disk-damaged"
	SnapshotFailed Kind = "snapshot-failed"
	SetAside       Kind = "set-aside"
	Unknown        Kind = "unknown" // an answer stays unknown, and is not reported again meanwhile
)

// Item is one thing that is wrong, or that has happened.
type Item struct {
	Kind    Kind      `json:"kind"`
	Subject string    `json:"subject"`         // a VM's name, or a component such as "host a"
	Title   string    `json:"title,omitempty"` // replaces the usual title of its kind
	Text    string    `json:"text"`
	Time    time.Time `json:"time"` // when it began
	Told    time.Time `json:"told,omitzero"`

	// Of a VM that is down or unprotected: yes, no or unknown.
	GuestAnswers  string       `json:"guest_answers,omitempty"`
	FailoverWorks string       `json:"failover_works,omitempty"`
	Doubt         client.Doubt `json:"doubt,omitempty"`   // of Unknown
	Planned       bool         `json:"planned,omitempty"` // of Failover: it was a test

	Condition string `json:"condition,omitempty"` // of Attention and ClusterAttention: its ID
	// Conditions are the IDs of the lasting conditions that make a VM down or unprotected. A further condition causes a new message.
	Conditions []string `json:"conditions,omitempty"`
	// About has the conditions that the text of a message lists for the item.
	About client.Conditions `json:"-"`
	// Withdrawn says why a trouble is no longer watched. That closes it, but is no all-clear.
	Withdrawn string `json:"withdrawn,omitempty"`

	// Repeats says that another item reports the same. This item exists only for programs that look for its kind.
	Repeats     bool        `json:"repeats,omitempty"`
	Suppression Suppression `json:"-"`
	unconfirmed bool        // see Unconfirmed
}

// Unconfirmed marks reported troubles of which it is not known whether they last. They stay open, but no message repeats them.
func Unconfirmed(told ...Item) []Item {
	told = slices.Clone(told)
	for at := range told {
		told[at].unconfirmed = true
	}
	return told
}

// lasts returns the present form of a trouble, if it is known to last.
func lasts(troubles []Item, i Item) (Item, bool) {
	current, found := find(troubles, i)
	return current, found && !current.unconfirmed
}

// Suppression says why a trouble is not reported yet. It does not affect a trouble that has been reported.
type Suppression int

// The suppressions, from the weakest.
const (
	NotSuppressed Suppression = iota
	Lingering                 // as Expected if the trouble was suppressed before, and otherwise none
	Expected                  // it follows from what an operator did, and may last for plannedTime
	Announced                 // it is planned, and the plan has its own time limit
)

func (e Suppression) planned() bool { return e >= Expected }

func (i Item) key() string { return string(i.Kind) + " " + i.Subject + string(i.Doubt) + i.Condition }

// Is reports whether two items are about the same trouble.
func (i Item) Is(other Item) bool {
	return other.Kind == i.Kind && other.Subject == i.Subject && other.Doubt == i.Doubt && other.Condition == i.Condition
}

func find(list []Item, i Item) (Item, bool) {
	if at := slices.IndexFunc(list, i.Is); at >= 0 {
		return list[at], true
	}
	return Item{}, false
}

func has(list []Item, i Item) bool {
	_, found := find(list, i)
	return found
}

// distinct leaves out the items that repeat another.
func distinct(list []Item) []Item {
	return slices.DeleteFunc(slices.Clone(list), func(i Item) bool { return i.Repeats })
}

var summaries = map[Kind]string{Outage: "%s is down", Down: "%s is down", Unprotected: "%s is not protected", Failover: "%s failed over", Restarted: "%s was restarted",
	SetAside: "a newer copy of a disk of %s was set aside", GuestFrozen: "%s may be frozen", LowSpace: "%s is running out of disk space",
	Diverged: "a copy of %s diverged", Crashed: "%s crashed", RebootLoop: "%s keeps rebooting",
	DiskDamaged: "a disk of %s was damaged", SnapshotFailed: "a snapshot of %s failed",
	PoweredOff: "%s has powered off", ArchiveAtRisk: "the archive of %s needs attention", TargetFailing: "the notification target %s takes no messages",
	ArchiveBehind: "the archive of %s is behind", ArchiveUnproven: "a restore of %s would fail", ArchiveKey: "the key of the archive %s is not confirmed"}

// Summary is an item in a few words.
func (i Item) Summary() string {
	if i.Title != "" {
		return i.Title
	}
	if format, known := summaries[i.Kind]; known {
		return fmt.Sprintf(format, i.Subject)
	}
	return i.key()
}

var resolutions = map[Kind]string{Unprotected: "%s no longer lacks protection", Unstable: "%s is stable again", LowSpace: "%s has enough disk space again",
	PoweredOff: "%s is no longer off", ArchiveAtRisk: "the archive of %s no longer needs attention", TargetFailing: "the notification target %s takes messages again",
	ArchiveBehind: "the archive of %s is no longer behind", ArchiveUnproven: "a restore of %s no longer fails", ArchiveKey: "the key of the archive %s needs no confirmation any more"}

// resolution says in a few words that a trouble has ended.
func (i Item) resolution() string {
	if i.Withdrawn != "" {
		return i.Withdrawn
	}
	if i.Kind == Attention || i.Kind == ClusterAttention {
		return "no longer true: " + i.Title
	}
	if format, known := resolutions[i.Kind]; known {
		return fmt.Sprintf(format, i.Subject)
	}
	return "the outage of " + i.Subject + " is over"
}

// longestItem bounds the text of an item, which may quote a guest.
const longestItem = 500

// ItemOf makes an item, and shortens its text.
func ItemOf(kind Kind, subject, text string, since time.Time) Item {
	return Item{Kind: kind, Subject: subject, Text: fmt.Sprintf("%.*s", longestItem, text), Time: since}
}

// SPDX-License-Identifier: Apache-2.0

package notify

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Status sums up a message.
type Status string

// The statuses of messages.
const (
	Alert    Status = "alert"     // something new is wrong
	Resolved Status = "resolved"  // some things work again, and others do not
	AllClear Status = "all-clear" // nothing is wrong any more
	Reminder Status = "reminder"  // nothing is new, and some things are still wrong
	Report   Status = "report"    // the availability in a month
	Test     Status = "test"
)

// Message is what a webhook gets as JSON. A mail has its title and its text.
type Message struct {
	ID       string    `json:"id"` // the same if it is delivered twice
	Time     time.Time `json:"time"`
	Host     string    `json:"host"` // that wrote it
	Status   Status    `json:"status"`
	Title    string    `json:"title"`
	Text     string    `json:"text"`
	New      []Item    `json:"new,omitempty"`
	Resolved []Item    `json:"resolved,omitempty"`
	Open     []Item    `json:"open,omitempty"` // all that is still wrong, whether it is new or was told before
}

// mostListed bounds each list of a message.
const mostListed = 20

// TestMessage is what the operator asks for to try a target.
func TestMessage(host string, now time.Time) Message {
	return Message{ID: messageID(host, now), Time: now, Host: host, Status: Test, Title: "tandem: test message from " + host,
		Text: "This is a test from the host " + host + ". Notifications of its cluster arrive here.\n"}
}

func messageID(host string, now time.Time) string { return fmt.Sprintf("%d.%s", now.UnixNano(), host) }

// compose writes a message. unsettled says that some trouble has not been declared over, even if open does not list it.
func compose(host string, now time.Time, fresh, resolved, open []Item, unsettled bool) Message {
	fresh, resolved, open = downFirst(fresh), downFirst(resolved), downFirst(open)
	m := Message{ID: messageID(host, now), Time: now, Host: host, New: listed(fresh), Resolved: listed(resolved), Open: listed(open)}
	if len(distinct(resolved)) > 0 || len(fresh) > 0 {
		resolved = distinct(resolved)
	}
	switch {
	case len(fresh) > 0:
		m.Status, m.Title = Alert, "tandem: "+headline(distinct(fresh), Item.Summary)
	case len(open) > 0 || unsettled || !isProven(resolved):
		m.Status, m.Title = Resolved, "tandem: "+headline(resolved, Item.resolution)
	default:
		m.Status, m.Title = AllClear, "tandem: all clear: "+headline(resolved, Item.resolution)
	}
	earlier := slices.DeleteFunc(distinct(open), func(i Item) bool { return has(fresh, i) })
	ended := slices.DeleteFunc(slices.Clone(resolved), func(i Item) bool { return i.Withdrawn != "" })
	withdrawn := slices.DeleteFunc(slices.Clone(resolved), func(i Item) bool { return i.Withdrawn == "" })
	var r formatter
	m.Text = section("New", distinct(fresh), r.describe) + section("Resolved", ended, Item.resolution) + section("No longer watched", withdrawn, Item.resolution) +
		section("Still open", earlier, r.describe)
	m.Text += r.runbooks() + signature(host)
	return m
}

func reminder(host string, now time.Time, open []Item) Message {
	open = downFirst(open)
	m := Message{ID: messageID(host, now), Time: now, Host: host, Status: Reminder, Open: listed(open)}
	m.Title = "tandem: reminder: " + headline(distinct(open), Item.Summary)
	var r formatter
	m.Text = section("Still open", distinct(open), r.describe)
	m.Text += r.runbooks() + signature(host)
	return m
}

// AsOf returns a message as it is sent. If it has had to wait, it says which of its troubles its sender no longer sees.
func (m Message) AsOf(now time.Time, troubles []Item) Message {
	stays := func(i Item) bool { _, known := lasts(troubles, i); return known || i.Kind == Unstable }
	past := slices.DeleteFunc(distinct(m.Open), stays)
	if len(past) == 0 || !now.After(m.Time) {
		return m
	}
	m.Title = "tandem: delayed, and no longer current:" + strings.TrimPrefix(m.Title, "tandem:")
	m.Text = fmt.Sprintf("This message was written %v ago, and could not be sent then.\n", now.Sub(m.Time).Round(time.Second)) +
		section("No longer seen", past, Item.Summary) + "\n" + m.Text
	m.Open = slices.DeleteFunc(slices.Clone(m.Open), func(i Item) bool { return !stays(i) })
	return m
}

func listed(items []Item) []Item { return items[:min(len(items), mostListed)] }

func signature(host string) string {
	return "\nThe host " + host + " wrote this. 'tandem status' shows the present state.\n"
}

// isProven reports whether the ends of some troubles are good news. A VM that is well again may have stopped using a part that had failed.
func isProven(resolved []Item) bool {
	return slices.ContainsFunc(resolved, func(i Item) bool { return i.Withdrawn == "" }) &&
		!slices.ContainsFunc(resolved, func(i Item) bool { return i.Withdrawn != "" && i.Kind != Outage })
}

// downFirst returns a copy that starts with the VMs that are down, so that no title leaves them out.
func downFirst(items []Item) []Item {
	isDown := func(i Item) bool { return i.Kind == Down }
	return slices.Concat(slices.DeleteFunc(slices.Clone(items), func(i Item) bool { return !isDown(i) }), slices.DeleteFunc(slices.Clone(items), isDown))
}

// formatter formats the items of one message, so that each condition appears once.
type formatter struct {
	described []string // the IDs of the conditions that it has described
	kinds     []string // their kinds
}

// runbooks names the commands that print the runbooks of the conditions that were described.
func (r *formatter) runbooks() string {
	var text strings.Builder
	for _, kind := range r.kinds[:min(len(r.kinds), mostConditions)] {
		text.WriteString("Runbook: tandem explain " + kind + "\n")
	}
	return text.String()
}

// mostConditions bounds the lines of one item.
const mostConditions = 6

// describe gives an item a line, and each of its conditions a line with the remedy below it.
func (r *formatter) describe(i Item) string {
	date := " (since " + i.Time.UTC().Format(time.DateTime) + " UTC)"
	if len(i.About) == 0 {
		return oneLine(i.Text) + date
	}
	lines := []string{i.Summary() + date}
	for _, c := range i.About[:min(len(i.About), mostConditions)] {
		if slices.Contains(r.described, c.ID) {
			continue
		}
		r.described = append(r.described, c.ID)
		if !strings.HasSuffix(i.Summary(), c.Summary) {
			lines = append(lines, "  "+oneLine(c.Summary))
		}
		for _, text := range []string{c.Evidence, c.Remedy} {
			if text != "" {
				lines = append(lines, fmt.Sprintf("    %.*s", longestItem, oneLine(text)))
			}
		}
		if c.Kind != "" && !slices.Contains(r.kinds, string(c.Kind)) {
			r.kinds = append(r.kinds, string(c.Kind))
		}
	}
	if more := len(i.About) - mostConditions; more > 0 {
		lines = append(lines, fmt.Sprintf("  and %d more", more))
	}
	return strings.Join(lines, "\n")
}

func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }

func section(heading string, items []Item, line func(Item) string) string {
	if len(items) == 0 {
		return ""
	}
	var text strings.Builder
	text.WriteString(heading + ":\n")
	for _, i := range items[:min(len(items), mostListed)] {
		text.WriteString("- " + line(i) + "\n")
	}
	if more := len(items) - mostListed; more > 0 {
		fmt.Fprintf(&text, "- and %d more\n", more)
	}
	return text.String()
}

func headline(items []Item, line func(Item) string) string {
	const most = 3
	var parts []string
	for _, i := range items[:min(len(items), most)] {
		parts = append(parts, line(i))
	}
	if len(items) > most {
		parts = append(parts, fmt.Sprintf("and %d more", len(items)-most))
	}
	return strings.Join(parts, ", ")
}

// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"
)

// Condition is one finding about a VM or the cluster. Statuses, answers, exit codes, metrics and messages all follow from the conditions.
type Condition struct {
	ID       string        `json:"id"`   // its kind, VM and subject, such as check-failing:db:redis
	Kind     ConditionKind `json:"kind"` // tandem explain lists the kinds
	VM       string        `json:"vm,omitempty"`
	Subject  string        `json:"subject,omitempty"` // such as a host, an address or a check
	Severity Severity      `json:"severity" jsonschema:"enum=info,enum=warning,enum=critical,enum=unknown"`
	Since    time.Time     `json:"since,omitzero"` // absent in its first second or so
	Summary  string        `json:"summary"`        // one short line
	Evidence string        `json:"evidence,omitempty"`
	Remedy   string        `json:"remedy,omitempty"`

	Topic      Topic `json:"topic,omitempty" jsonschema:"enum=health,enum=console,enum=events,enum=disks,enum=snapshots,enum=archive"` // absent if nothing needs to be done
	Obvious    bool  `json:"obvious,omitempty"`                                                                                        // it is on purpose, and the status says as much
	Acceptable bool  `json:"acceptable,omitempty"`                                                                                     // it is ended by accepting it, instead of muting it

	Host      string `json:"host,omitempty"`      // if it concerns only the copy on one host
	Component string `json:"component,omitempty"` // kind and name of the component that has failed
	Cause     string `json:"cause,omitempty"`     // that of another component, whose failure explains this condition
	Muted     *Mute  `json:"muted,omitempty"`
}

// Topic says where to look for more about a condition.
type Topic string

// The topics.
const (
	TopicHealth    Topic = "health"
	TopicConsole   Topic = "console"
	TopicEvents    Topic = "events"
	TopicDisks     Topic = "disks"
	TopicSnapshots Topic = "snapshots"
	TopicArchive   Topic = "archive"
)

// ConditionKind is listed in docs/reference/conditions.md.
type ConditionKind string

// Text is the summary and the evidence.
func (c Condition) Text() string {
	if c.Evidence == "" {
		return c.Summary
	}
	return c.Summary + ": " + c.Evidence
}

// Level is the condition's severity, unless it is muted.
func (c Condition) Level() Severity {
	if c.Muted != nil {
		return SeverityInfo
	}
	return c.Severity
}

// Conditions are sorted, the worst first.
type Conditions []Condition

// Has reports whether there is a condition of one of some kinds, muted or not.
func (list Conditions) Has(kinds ...ConditionKind) bool {
	return slices.ContainsFunc(list, func(c Condition) bool { return slices.Contains(kinds, c.Kind) })
}

// Where returns the conditions that pass a test.
func (list Conditions) Where(passes func(Condition) bool) (found Conditions) {
	for _, c := range list {
		if passes(c) {
			found = append(found, c)
		}
	}
	return found
}

// Unmuted leaves out the conditions that are muted.
func (list Conditions) Unmuted() Conditions {
	return list.Where(func(c Condition) bool { return c.Muted == nil })
}

// Level is the highest level of the conditions.
func (list Conditions) Level() (level Severity) {
	for _, c := range list {
		level = max(level, c.Level())
	}
	return level
}

// Severity says how urgent a condition is.
type Severity uint8

// The severities. Their values are the exit statuses of tandem status.
const (
	SeverityInfo     Severity = iota // nothing needs to be done
	SeverityWarning                  // clients are served as far as is known, but something needs attention
	SeverityCritical                 // clients are not served, or no VM could fail over
	SeverityUnknown                  // the daemon can't tell yet
)

var severityNames = []string{"info", "warning", "critical", "unknown"}

func (s Severity) String() string { return severityNames[min(s, SeverityUnknown)] }

// MarshalText implements encoding.TextMarshaler.
func (s Severity) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler. A severity of a later release counts as unknown.
func (s *Severity) UnmarshalText(b []byte) error {
	*s = SeverityUnknown
	if at := slices.Index(severityNames, string(b)); at >= 0 {
		*s = Severity(at)
	}
	return nil
}

// Mute keeps conditions out of the exit status and the messages. They stay visible.
type Mute struct {
	Condition string    `json:"condition"` // an ID, KIND:VM, KIND, or the name of a VM
	Reason    string    `json:"reason"`
	By        string    `json:"by,omitempty"`      // the name of a token
	Until     time.Time `json:"until,omitzero"`    // absent if it lasts until the condition ends
	Warning   string    `json:"warning,omitempty"` // only in the answer to a request: why the mute may match nothing
}

func (m Mute) String() string {
	text := "muted until it ends"
	if !m.Until.IsZero() {
		text = "muted until " + m.Until.Local().Format(time.DateTime)
	}
	if m.By != "" {
		text += " by " + m.By
	}
	return fmt.Sprintf("%s: %s", text, m.Reason)
}

// MuteRequest mutes a condition.
type MuteRequest struct {
	Reason  string `json:"reason" jsonschema:"maxLength=200"`
	Seconds int64  `json:"seconds,omitempty"` // at most a year; 0 for until the condition ends
}

// ConditionID joins the parts of an ID, so that it can be typed as one word.
func ConditionID(kind ConditionKind, vm, subject string) string {
	id := string(kind)
	for _, part := range []string{vm, subject} {
		if part != "" {
			id += ":" + strings.ReplaceAll(part, " ", "-")
		}
	}
	return id
}

func mutePath(id string) string { return "/mutes/" + url.PathEscape(id) }

// Mutes lists the mutes, also those whose conditions are absent at the moment.
func (c *Client) Mutes(ctx context.Context) (list []Mute, err error) {
	return list, c.call(ctx, "GET", "/mutes", nil, &list)
}

// Mute mutes a condition.
func (c *Client) Mute(ctx context.Context, id string, q MuteRequest) (m Mute, err error) {
	return m, c.call(ctx, "PUT", mutePath(id), q, &m)
}

// Unmute ends a mute.
func (c *Client) Unmute(ctx context.Context, id string) error {
	return c.call(ctx, "DELETE", mutePath(id), nil, nil)
}

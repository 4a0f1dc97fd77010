// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"net/url"
	"strconv"
	"time"
)

// AuditKind says why a request is in the audit trail.
type AuditKind string

// These are the kinds of entry.
const (
	AuditChange  AuditKind = "change"
	AuditLook    AuditKind = "look" // into a guest or its data
	AuditLogin   AuditKind = "login"
	AuditRefusal AuditKind = "refusal"
)

// AuditEntry is one request to a daemon.
type AuditEntry struct {
	ID      string    `json:"id"`
	Time    time.Time `json:"time"`
	Kind    AuditKind `json:"kind"`
	Host    string    `json:"host"`              // the machine that got the request
	By      string    `json:"by"`                // a user, a token, a host's certificate, or anonymous
	From    string    `json:"from"`              // an IP address, or "socket"
	Request string    `json:"request"`           // the method, the path, and the arguments that can't be secrets
	Command string    `json:"command,omitempty"` // the command of tandem that makes such a request, if there is one, with the other arguments
	VM      string    `json:"vm,omitempty"`
	// Status is that of the answer. It is 0 while there is none, and stays so if the daemon ends first.
	Status int `json:"status"`
	// Omitted counts earlier requests of this kind and sender that came too fast for an entry each.
	Omitted int `json:"omitted,omitempty"`
}

// AuditQuery selects the newest entries that match all of its fields. An empty field matches all entries.
type AuditQuery struct {
	VM           string
	By           string // a part of the sender's name
	Kind         AuditKind
	Since, Until time.Time
	Limit        int // 0 stands for 100
}

// Audit lists who has done what, oldest first.
func (c *Client) Audit(ctx context.Context, q AuditQuery) (list []AuditEntry, err error) {
	query := url.Values{"vm": {q.VM}, "by": {q.By}, "kind": {string(q.Kind)}, "limit": {strconv.Itoa(q.Limit)}}
	for name, t := range map[string]time.Time{"since": q.Since, "until": q.Until} {
		if !t.IsZero() {
			query.Set(name, t.Format(time.RFC3339Nano))
		}
	}
	return list, c.call(ctx, "GET", "/audit?"+query.Encode(), nil, &list)
}

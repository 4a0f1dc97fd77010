// SPDX-License-Identifier: Apache-2.0

package audit

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"tandem/client"
)

const defaultLimit, maxLimit = 100, 10000

// ParseQuery reads the parameters of GET /v1/audit.
func ParseQuery(v url.Values) (q client.AuditQuery, err error) {
	q = client.AuditQuery{VM: v.Get("vm"), By: v.Get("by"), Kind: client.AuditKind(strings.ToLower(v.Get("kind")))}
	if q.Kind != "" && budgets[q.Kind] == 0 {
		return q, fmt.Errorf("there is no kind of entry %.40q: choose change, look, login or refusal", q.Kind)
	}
	if q.Limit, err = strconv.Atoi(cmp.Or(v.Get("limit"), "0")); err != nil || q.Limit < 0 || q.Limit > maxLimit {
		return q, fmt.Errorf("the limit is %.40q: give a number from 1 to %d, and an earlier end for older entries", v.Get("limit"), maxLimit)
	}
	for name, t := range map[string]*time.Time{"since": &q.Since, "until": &q.Until} {
		if text := v.Get(name); text != "" && t.UnmarshalText([]byte(text)) != nil {
			return q, fmt.Errorf("%s is %.40q: give a time such as 2027-01-02T15:04:05Z", name, text)
		}
	}
	return q, nil
}

// List returns the entries that a query selects from the store and from some that are not saved yet, oldest first.
func (st *Store) List(q client.AuditQuery, unsaved []client.AuditEntry) ([]client.AuditEntry, error) {
	sizes, err := st.Sizes()
	if err != nil {
		return nil, err
	}
	q.Limit = cmp.Or(q.Limit, defaultLimit)
	list := selectEntries(q, append([]client.AuditEntry{}, unsaved...))
	for _, s := range slices.Backward(slices.Sorted(maps.Keys(sizes))) {
		if len(list) == q.Limit {
			q.Since = list[0].Time
		}
		beforeStart := s.day() < q.Since.UTC().Format(dayLayout)
		afterEnd := !q.Until.IsZero() && s.day() > q.Until.UTC().Format(dayLayout)
		if beforeStart || afterEnd {
			continue
		}
		p, err := st.Read(s, 0)
		if err != nil {
			return nil, err
		}
		for line := range bytes.Lines(p.Data) {
			var e client.AuditEntry
			if json.Unmarshal(line, &e) == nil { // a power cut can leave half a line
				list = append(list, e)
			}
		}
		list = selectEntries(q, list)
	}
	return list, nil
}

// selectEntries applies a query. A slow request has two entries, of which the one with the answer counts.
func selectEntries(q client.AuditQuery, list []client.AuditEntry) []client.AuditEntry {
	list = slices.DeleteFunc(list, func(e client.AuditEntry) bool { return !matches(q, e) })
	slices.SortFunc(list, func(a, b client.AuditEntry) int {
		return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.ID, b.ID), cmp.Compare(b.Status, a.Status))
	})
	list = slices.CompactFunc(list, func(a, b client.AuditEntry) bool { return a.ID == b.ID })
	return list[max(0, len(list)-q.Limit):]
}

func matches(q client.AuditQuery, e client.AuditEntry) bool {
	ofVM := q.VM == "" || e.VM == q.VM || createdVM(e.Request) == q.VM
	ofKind := q.Kind == "" || e.Kind == q.Kind
	inPeriod := !e.Time.Before(q.Since) && (q.Until.IsZero() || !e.Time.After(q.Until))
	return ofVM && ofKind && inPeriod && strings.Contains(e.By, q.By)
}

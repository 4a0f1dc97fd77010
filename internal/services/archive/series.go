// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"strconv"
	"strings"

	"tandem/internal/core/history"
)

// series is the versions of a record that changes. Their names count down, so a listing begins with the newest.
type series struct {
	*History
	dir   string
	owner string // begins the names, and has no "-"
}

func countdown(t history.Millis) string { return stamp(lastStamp - min(t, lastStamp)) }

func (s series) put(ctx context.Context, at history.Millis, v any) error {
	return s.putJSON(ctx, s.dir+s.owner+"-"+countdown(at), v)
}

// get reads the newest undamaged version that is not later than a time, and returns its time. That is 0 if there is none.
func (s series) get(ctx context.Context, at history.Millis, v any) (found history.Millis, failure error) {
	err := s.bucket.List(ctx, s.History.dir+s.dir, s.owner+"-"+countdown(at+1), func(o Object) bool {
		text, ours := strings.CutPrefix(o.Name, s.owner+"-")
		left, err := strconv.ParseUint(text, 10, 64)
		if !ours || err != nil || left >= lastStamp {
			return o.Name < s.owner+"."
		}
		if failure = s.getJSON(ctx, s.dir+o.Name, v); failure == nil {
			found = lastStamp - history.Millis(left)
		}
		return IsDamage(failure)
	})
	if err == nil && !IsDamage(failure) {
		err = failure
	}
	return found, err
}

// outdatedVersions returns the versions in a directory of which a newer one was uploaded before a time.
func (h *History) outdatedVersions(ctx context.Context, dir string, horizon history.Millis) (names []string, err error) {
	settled := map[string]bool{}
	err = h.bucket.List(ctx, h.dir+dir, "", func(o Object) bool {
		owner, _, _ := strings.Cut(o.Name, "-")
		if old := o.stored().uploaded < horizon; old && settled[owner] {
			names = append(names, dir+o.Name)
		} else if old {
			settled[owner] = true
		}
		return true
	})
	return names, err
}

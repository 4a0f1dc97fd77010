// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"slices"

	"tandem/internal/core/history"
)

// statement is an object that says which periods a VM had when it was uploaded: a base, or a note.
type statement struct {
	name     string
	uploaded history.Millis
	read     func() (Retention, error)
}

// retentionOf lengthens the retention to that of a branch's VM. The newest statement has the VM's present periods. It may be
// forged, so the newest settled one counts as well.
func (p *pruner) retentionOf(ctx context.Context, branch Branch, bases []BaseName) Retention {
	r := p.Retention
	if p.Of != nil && (branch != p.own.Branch || p.own.Branch == 0) {
		all := p.statements(ctx, branch, bases)
		settled := slices.DeleteFunc(slices.Clone(all), func(s statement) bool { return s.uploaded > p.ago(p.Keep) })
		r = r.atLeast(p.lastRetention(all)).atLeast(p.lastRetention(settled))
	}
	p.longest = p.longest.atLeast(r)
	return r
}

// statements returns those of a branch, in the order of their uploads.
func (p *pruner) statements(ctx context.Context, branch Branch, bases []BaseName) (all []statement) {
	for _, name := range bases {
		all = append(all, statement{name.name(), name.uploaded, func() (Retention, error) {
			b, err := p.Base(ctx, name)
			if err != nil {
				return Retention{}, err
			}
			return p.Of(b), nil
		}})
	}
	for _, n := range p.tree.periods {
		if n.branch == branch {
			all = append(all, statement{n.name, n.uploaded, func() (r Retention, err error) {
				err = p.getJSON(ctx, n.name, &r)
				return r, err
			}})
		}
	}
	return sortedBy(all, func(s statement) history.Millis { return s.uploaded })
}

// lastRetention returns the retention in the last statement that can be read.
func (p *pruner) lastRetention(list []statement) Retention {
	for i := len(list) - 1; i >= 0 && p.failure == nil; i-- {
		r, err := list[i].read()
		if p.notice(err); err == nil {
			p.counted[list[i].name] = true
			return r
		}
	}
	return Retention{}
}

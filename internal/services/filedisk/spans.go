// SPDX-License-Identifier: Apache-2.0

package filedisk

import (
	"cmp"
	"slices"
	"sort"
)

// Span is the bytes of a disk from Start to just before End.
type Span struct{ Start, End uint64 }

func (s Span) length() uint64 { return s.End - s.Start }

// spans is a set of bytes. Its elements are in order, and do not overlap.
type spans []Span

// from returns the elements that end after an offset.
func (l spans) from(off uint64) spans {
	return l[sort.Search(len(l), func(i int) bool { return l[i].End > off }):]
}

// touching returns the elements that overlap a span.
func (l spans) touching(s Span) spans {
	if l = l.from(s.Start); s.Start >= s.End {
		return nil
	}
	return l[:sort.Search(len(l), func(i int) bool { return l[i].Start >= s.End })]
}

func (l spans) overlaps(s Span) bool { return len(l.touching(s)) > 0 }

// within returns the part of the set that lies in a span.
func (l spans) within(s Span) spans {
	part := slices.Clone(l.touching(s))
	if last := len(part) - 1; last >= 0 {
		part[0].Start, part[last].End = max(part[0].Start, s.Start), min(part[last].End, s.End)
	}
	return part
}

func (l *spans) remove(s Span) {
	hit := l.touching(s)
	if len(hit) == 0 {
		return
	}
	rest := slices.DeleteFunc([]Span{{hit[0].Start, s.Start}, {s.End, hit[len(hit)-1].End}}, func(r Span) bool { return r.Start >= r.End })
	first := len(*l) - len(l.from(s.Start))
	*l = slices.Replace(*l, first, first+len(hit), rest...)
}

// joined returns the set of some spans that do not overlap.
func joined(list []Span) (l spans) {
	for _, s := range slices.SortedFunc(slices.Values(list), func(a, b Span) int { return cmp.Compare(a.Start, b.Start) }) {
		if last := len(l) - 1; last >= 0 && l[last].End == s.Start {
			l[last].End = s.End
		} else {
			l = append(l, s)
		}
	}
	return l
}

// SPDX-License-Identifier: Apache-2.0

package putback

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/image/guestfiles"
)

// A plan takes at most maxPlan bytes, which is enough for a million paths. It counts pathCost for each, beside its length.
const (
	maxPlan  = 320 << 20
	pathCost = 200
)

// plan is how the present differs from the past.
type plan struct {
	guestfiles.Report
	past    *guestfiles.Client
	time    time.Time // of the present
	removes bool      // the paths that were added

	top       string                   // without symbolic links
	existing  guestfiles.Found         // the nearest directory of the present at or above the top
	steps     []step                   // a directory comes before its files
	anchors   map[guestfiles.ID]anchor // by the past's files that have several names
	leftovers []string                 // the stages of an interrupted Job
	spared    []string                 // the paths that users have saved since that Job began

	added  int   // of the steps
	bytes  int64 // of the files whose content differs
	memory int
}

// step is a path that differs.
type step struct {
	client.PutBackPath
	seen    string        // see seenAs
	id      guestfiles.ID // in the present
	inPlace bool          // only its rights or its time have to change
	regular bool          // the present has a regular file there
}

func (s step) path() string { return path.Clean(string(s.Path)) }

// anchor is a name under which a file is right, so that its other names can be links to that.
type anchor struct {
	path string
	id   guestfiles.ID // in the present, unless the file is new
}

// seenAs describes a file of the present so that the guest can tell whether it has changed since.
func seenAs(f *guestfiles.File) string {
	switch {
	case f == nil:
		return "absent"
	case f.Stamp == 0: // FAT has no inodes
		return "any"
	case f.Type != client.TypeFile:
		return fmt.Sprint(f.ID.Inode)
	case hasOtherNames(f): // the work on those changes the inode too
		return fmt.Sprint(f.ID.Inode, f.Size, f.Modified.Unix(), f.Modified.Nanosecond())
	}
	return fmt.Sprint(f.ID.Inode, f.Size, f.Modified.Unix(), f.Modified.Nanosecond(), f.Changed.Unix(), f.Changed.Nanosecond())
}

func (p *plan) make(present *guestfiles.Client) error {
	is, err := p.descend(present, p.top)
	if err != nil {
		return err
	}
	found, err := p.past.Stat(p.top, false)
	was := &found.File
	switch missing := errors.Is(err, fs.ErrNotExist); {
	case missing && is == nil:
		return nil
	case missing:
		was = nil
	case err != nil:
		return err
	}
	for _, text := range slices.Concat(p.past.Warnings, found.Warnings) {
		p.Warn(text)
	}
	if err := guestfiles.Compare(p.past, present, p.top, was, is, &p.Report, p.note); err != nil || p.memory <= maxPlan {
		return err
	}
	return errors.New("too many paths differ: put the directories back one by one, or rewind the VM")
}

// descend returns what the present has at a path, or nil. It plans the directories above that which are gone.
func (p *plan) descend(present *guestfiles.Client, name string) (*guestfiles.File, error) {
	if above := path.Dir(name); above != name {
		switch dir, err := p.descend(present, above); {
		case err != nil:
			return nil, err
		case dir == nil:
			p.note(guestfiles.Change{Path: client.GuestName(above), Kind: guestfiles.Deleted}, &guestfiles.File{GuestFile: client.GuestFile{Type: client.TypeDirectory}}, nil)
			return nil, nil
		case dir.Type != client.TypeDirectory:
			return nil, &guestfiles.Refusal{Text: fmt.Sprintf("%s is a %s now: put that path back instead", client.GuestName(above), dir.Type)}
		}
	}
	found, err := present.Stat(name, false)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if found.Type == client.TypeDirectory {
		p.existing = found
	}
	return &found.File, err
}

func (p *plan) note(c guestfiles.Change, was, is *guestfiles.File) {
	switch name := string(c.Path); {
	case p.memory > maxPlan, strings.Contains(name, "/"+stageName+"/"), was != nil && was.Type == client.TypeSocket: // only its program can make a socket
		return
	case path.Base(name) == stageName:
		if is != nil {
			p.leftovers = append(p.leftovers, name)
		}
	case c.Kind != guestfiles.Unchanged:
		p.addStep(c, was, is)
	case hasOtherNames(was):
		p.anchors[was.ID] = anchor{name, is.ID}
	default:
		return
	}
	p.memory += pathCost + len(c.Path)
}

func hasOtherNames(f *guestfiles.File) bool {
	return f.Type != client.TypeDirectory && f.Links > 1 && f.ID.Inode != 0
}

func (p *plan) addStep(c guestfiles.Change, was, is *guestfiles.File) {
	s := step{PutBackPath: client.PutBackPath{Path: c.Path, Action: client.PutBackRestore, Why: []string{string(c.Kind)}}, seen: seenAs(is)}
	s.regular = is != nil && is.Type == client.TypeFile
	if cmp.Or(was, is).Type == client.TypeDirectory && s.Path != "/" {
		s.Path += "/"
	}
	switch c.Kind {
	case guestfiles.Added:
		if s.Action, p.added = client.PutBackKeep, p.added+1; p.removes {
			s.Action = client.PutBackRemove
		}
	case guestfiles.Changed:
		s.id, s.Why = is.ID, nil
		for _, aspect := range c.Aspects {
			s.Why = append(s.Why, string(aspect))
		}
		sameContent := was.Type == is.Type && !slices.Contains(c.Aspects, guestfiles.ContentAspect)
		s.inPlace = sameContent && (!hasOtherNames(is) || is.ID == was.ID && is.Links == was.Links)
	}
	if was != nil && was.Type == client.TypeFile && !s.inPlace {
		p.bytes += was.Size
	}
	p.steps = append(p.steps, s)
}

// spare drops the steps that would destroy what the moment of the undo lacks. The Job's own writes
// since that moment have no steps, because they do not differ from the past.
func (p *plan) spare(undo, present *guestfiles.Client) error {
	var tops [2]*guestfiles.File
	for i, files := range []*guestfiles.Client{undo, present} {
		if found, err := files.Stat(p.top, false); err == nil {
			tops[i] = &found.File
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if tops[1] == nil {
		return nil
	}
	atRisk := map[string]bool{}
	for _, s := range p.steps {
		atRisk[s.path()] = s.Action != client.PutBackKeep && s.seen != seenAs(nil)
	}
	err := guestfiles.Compare(undo, present, p.top, tops[0], tops[1], &guestfiles.Report{Warn: func(string) {}}, func(c guestfiles.Change, _, _ *guestfiles.File) {
		if c.Kind == guestfiles.Unchanged { // which a path that can't be read never is
			delete(atRisk, string(c.Path))
		}
	})
	p.steps = slices.DeleteFunc(p.steps, func(s step) bool {
		if atRisk[s.path()] {
			p.spared = append(p.spared, s.path())
		}
		return atRisk[s.path()]
	})
	return err
}

// differences counts the steps for which something has to be done.
func (p *plan) differences() int {
	if p.removes {
		return len(p.steps)
	}
	return len(p.steps) - p.added
}

func (p *plan) incomplete() error {
	if p.Failed > 0 {
		return fmt.Errorf("%d of the paths can't be read from the archive, and stay as they are: see the warnings", p.Failed)
	}
	return nil
}

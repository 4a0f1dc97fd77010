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
	case f.Type == client.TypeFile:
		return fmt.Sprint(f.ID.Inode, f.Size, f.Modified.Unix())
	}
	return fmt.Sprint(f.ID.Inode)
}

// resolve returns the path without symbolic links that a typed one means. A link at its end is followed, unless it differs itself.
// A path that only the present has can be removed.
func resolve(past, present *guestfiles.Client, typed string, removes bool) (string, error) {
	was, _ := past.Stat(path.Clean(typed), false) // Find reports the error
	is, missing := present.Stat(path.Clean(typed), false)
	if was.Type == client.TypeSymlink && was.Target != is.Target {
		return was.Path, nil
	}
	found, err := past.Find(typed)
	if errors.Is(err, fs.ErrNotExist) && removes && missing == nil {
		return is.Path, nil
	}
	return found.Path, err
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

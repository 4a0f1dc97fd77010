// SPDX-License-Identifier: Apache-2.0

package guestfiles

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"tandem/client"
	"tandem/internal/image/tree"
)

// Report is what a copy or a comparison of trees has to say beside its result.
type Report struct {
	// Warn is told of each path that may not be what the guest saw, or that is incomplete.
	Warn func(text string)

	Files, Bytes int64 // that were copied
	Failed       int   // paths that are incomplete
	Disarmed     int   // paths that were left out, or have lost something, because the copy was not privileged
}

func (r *Report) warn(name, text string) { r.Warn(fmt.Sprintf("%s: %s", client.GuestName(name), text)) }

func (r *Report) fail(name, why string) {
	r.Failed++
	r.warn(name, why)
}

// survive notes a Refusal for one path, and returns any other error.
func (r *Report) survive(name string, err error) error {
	if refusal := (*Refusal)(nil); errors.As(err, &refusal) {
		r.fail(name, refusal.Text)
		return nil
	}
	return err
}

func join(dir string, name client.GuestName) string {
	return strings.TrimSuffix(dir, "/") + "/" + string(name)
}

// lister lists each directory of a moment once. A hostile disk may have one in several places, or within itself.
type lister struct {
	*Client
	seen map[ID]bool
	held int // bytes of the listings that are in use
}

func newLister(c *Client) *lister { return &lister{Client: c, seen: map[ID]bool{}} }

// children lists a directory. The caller calls release when it is done with the list.
func (l *lister) children(name string, dir File) ([]File, error) {
	if l.seen[dir.ID] && dir.ID.Inode != 0 {
		return nil, &Refusal{Text: "the file system is damaged, because this directory has another name too"}
	}
	l.seen[dir.ID] = true
	list, err := l.list(name, true, l.Memory-l.held)
	l.held += memoryOf(list)
	return list, err
}

func (l *lister) release(list []File) { l.held -= memoryOf(list) }

func memoryOf(list []File) (total int) {
	for _, f := range list {
		total += f.memory()
	}
	return total
}

// target is where a copy goes. Its names are relative to the top, which has the empty one. A Refusal skips a file.
type target interface {
	// add makes a file of any type. A directory stays open for its content.
	add(name, source string, f File) error
	// link gives a file that was added another name.
	link(name, first string, f File) error
	// finish completes a directory.
	finish(name string, f File) error
}

// copier walks a tree for a target.
type copier struct {
	*lister
	*Report
	to         target
	privileged bool
	firstNames map[ID]string // of the files that have several
}

func (c *Client) copyTree(top Found, to target, privileged bool, r *Report) error {
	return (&copier{newLister(c), r, to, privileged, map[ID]string{}}).copy("", top.Path, top.File)
}

func (c *copier) copy(name, source string, f File) error {
	if f.Warning != "" {
		c.Warn(f.Warning)
	}
	if f.Error != "" {
		c.fail(source, f.Error)
		return nil
	}
	if f.Type == client.TypeSocket || !c.privileged && !c.disarm(&f) { // a socket is of no use without its program
		return nil
	}
	if first, has := c.firstNames[f.ID]; has && f.Type != client.TypeDirectory {
		c.Files++
		return c.survive(source, c.to.link(name, first, f))
	}
	if err := c.to.add(name, source, f); err != nil {
		return c.survive(source, err)
	}
	if c.Files++; f.Type == client.TypeFile {
		c.Bytes += f.Size
	}
	if f.Type == client.TypeDirectory {
		return c.copyChildren(name, source, f)
	}
	if f.Links > 1 && f.ID.Inode != 0 {
		c.firstNames[f.ID] = name
	}
	return nil
}

func (c *copier) copyChildren(name, source string, dir File) error {
	list, err := c.children(source, dir)
	defer c.release(list)
	err = c.survive(source, err)
	for i := 0; i < len(list) && err == nil; i++ {
		err = c.copy(strings.TrimPrefix(join(name, list[i].Name), "/"), join(source, list[i].Name), list[i])
	}
	if err != nil {
		return err
	}
	return c.survive(source, c.to.finish(name, dir))
}

// disarm takes from a file what would give the guest's author rights on this machine, and reports whether anything is left.
func (c *copier) disarm(f *File) (keep bool) {
	const setIDs = 0o6000
	mode, xattrs := f.Mode, len(f.Xattrs)
	if f.Type != client.TypeDirectory {
		f.Mode &^= setIDs
	}
	f.Xattrs = slices.DeleteFunc(slices.Clone(f.Xattrs), func(x Xattr) bool {
		return !strings.HasPrefix(string(x.Name), "user.") && x.Name != tree.AccessACL && x.Name != tree.DefaultACL
	})
	keep = f.Type != client.TypeCharDevice && f.Type != client.TypeBlockDevice
	if !keep || mode != f.Mode || xattrs != len(f.Xattrs) {
		c.Disarmed++
	}
	return keep
}

// SPDX-License-Identifier: Apache-2.0

package putback

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"tandem/client"
	"tandem/internal/image/guestfiles"
)

// cleanUpTime is how long an interrupted writer tries to remove its stage. Otherwise the next Job does so.
const cleanUpTime = 10 * time.Second

// writer turns a plan into orders.
type writer struct {
	*batch
	*plan
	progress func(client.Progress)

	done  int64 // of the plan's bytes
	links []link
}

// link is a step that gives a file another name. It waits until the first name is known to be right.
type link struct {
	step
	first string
}

// write removes first, because that makes room.
func (w *writer) write(ctx context.Context) error {
	for _, part := range []func(context.Context) error{w.removeAll, w.restoreAll, w.send, w.linkAll, w.dateDirectories, w.send} {
		if err := part(ctx); err != nil {
			w.cleanUp(ctx)
			return err
		}
	}
	return nil
}

func (w *writer) cleanUp(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanUpTime)
	defer cancel()
	b := newBatch(w.vm, func(string) {})
	for _, name := range w.ends {
		b.add(orderDiscard, name)
	}
	_ = b.send(ctx) // the first error says more
}

func (w *writer) removeAll(ctx context.Context) error {
	for _, name := range w.leftovers {
		w.add(orderDiscard, name)
		if err := w.sendIfFull(ctx); err != nil {
			return err
		}
	}
	for _, s := range slices.Backward(w.steps) {
		if s.Action == client.PutBackRemove {
			w.add(orderRemove, s.path(), s.seen)
		}
		if err := w.sendIfFull(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (w *writer) restoreAll(ctx context.Context) error {
	for _, s := range w.steps {
		if s.Action != client.PutBackRestore {
			continue
		}
		if err := w.restore(ctx, s); errors.As(err, new(*guestfiles.Refusal)) {
			w.fail(s.path(), err.Error())
			w.add(orderDiscard, s.path())
		} else if err != nil {
			return err
		}
		if err := w.sendIfFull(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (w *writer) restore(ctx context.Context, s step) error {
	name := s.path()
	f, err := w.past.Stat(name, false)
	if err != nil {
		return err
	}
	if first, has := w.anchors[f.ID]; has {
		if !s.inPlace || s.id != first.id {
			w.links = append(w.links, link{s, first.path})
		}
		return nil
	}
	right, finish := anchor{name, s.id}, orderUpdate
	if !s.inPlace {
		right, finish = anchor{path: name}, orderCommit
		w.add(orderCreate, name, modeOf(f), f.Size, string(f.Target), unix.Mkdev(f.Major, f.Minor))
		if err := w.copyContent(ctx, name, f); err != nil {
			return err
		}
	}
	arguments := []any{s.seen, timesOf(f), modeOf(f), f.UID, f.GID}
	for _, x := range f.Xattrs {
		arguments = append(arguments, string(x.Name), string(x.Value))
	}
	if w.add(finish, name, arguments...); hasOtherNames(&f.File) {
		w.anchors[f.ID] = right
	}
	return nil
}

func modeOf(f guestfiles.Found) uint32 { return guestfiles.KindOf(f.Type) | uint32(f.Mode) }

func timesOf(f guestfiles.Found) string {
	return fmt.Sprint(f.Accessed.Unix(), f.Accessed.Nanosecond(), f.Modified.Unix(), f.Modified.Nanosecond())
}

func (w *writer) copyContent(ctx context.Context, name string, f guestfiles.Found) error {
	if f.Type != client.TypeFile {
		return nil
	}
	defer func() { w.done += f.Size }()
	ranges, err := w.past.Ranges(name, f.Size)
	for _, part := range ranges {
		for at, end := part.Offset, part.Offset+part.Length; at < end && err == nil; at += batchBytes {
			w.progress(client.Progress{Done: uint64(w.done + at), Total: uint64(w.bytes)})
			data := make([]byte, min(batchBytes, end-at))
			if err = w.past.ReadAt(name, data, at); err == nil {
				w.add(orderWrite, name, at, string(data))
				err = w.sendIfFull(ctx)
			}
			if err == nil && w.failed[name] {
				return &guestfiles.Refusal{} // the guest has said why
			}
		}
	}
	return err
}

func (w *writer) linkAll(ctx context.Context) error {
	for _, l := range w.links {
		if w.failed[l.first] {
			w.fail(l.path(), "it is another name of "+client.GuestName(l.first).String())
		} else {
			w.add(orderLink, l.path(), l.seen, l.first)
		}
		if err := w.sendIfFull(ctx); err != nil {
			return err
		}
	}
	return nil
}

// dateDirectories gives their old times to the directories in which something was put back.
func (w *writer) dateDirectories(ctx context.Context) error {
	dated := map[string]bool{}
	for _, s := range w.steps {
		name := path.Dir(s.path())
		if dated[name] || len(name) < len(w.top) || s.Action == client.PutBackKeep {
			continue
		}
		dated[name] = true
		if dir, err := w.past.Stat(name, false); err == nil && dir.Type == client.TypeDirectory && dir.Path == name {
			w.add(orderDate, name, timesOf(dir))
		}
		if err := cmp.Or(w.past.Err(), w.sendIfFull(ctx)); err != nil {
			return err
		}
	}
	return nil
}

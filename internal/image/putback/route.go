// SPDX-License-Identifier: Apache-2.0

package putback

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"

	"tandem/client"
	"tandem/internal/image/guestfiles"
)

// maxLinks is how many symbolic links Linux follows in one path.
const maxLinks = 40

// route is where a typed path leads. That is the same place in the past and in the present, or else the work would miss the
// damage, and its undo would go to other files.
type route struct {
	top   string   // without symbolic links above it
	links []string // that lead there
}

// resolve finds the route of a path, which is given by its bytes or spelled as in a listing. A path that only the present has can be removed.
func resolve(past, present *guestfiles.Client, typed string, removes bool) (route, error) {
	find := func(name string) (route, error) {
		r, err := follow(past, present, name)
		if err != nil {
			return route{}, err
		}
		if _, err = past.Stat(r.top, false); errors.Is(err, fs.ErrNotExist) && removes {
			_, err = present.Stat(r.top, false)
		}
		if err != nil {
			return route{}, err
		}
		return r, nil
	}
	r, err := find(typed)
	var spelled client.GuestName
	if errors.Is(err, fs.ErrNotExist) && spelled.UnmarshalText([]byte(typed)) == nil {
		return find(string(spelled))
	}
	return r, err
}

// follow walks a path in both moments at once. A link at its end is followed, unless it differs itself.
func follow(past, present *guestfiles.Client, typed string) (route, error) {
	r, ownEnd := route{top: "/"}, true
	for rest := strings.TrimRight(typed, "/"); rest != ""; {
		var name string
		name, rest, _ = strings.Cut(rest, "/")
		r.top = path.Join(r.top, name)
		target, err := commonTarget(past, present, r.top)
		switch {
		case err != nil && rest == "" && ownEnd:
			return r, cmp.Or(past.Err(), present.Err())
		case err != nil:
			return r, err
		case target == "":
			continue
		case len(r.links) == maxLinks:
			return r, &guestfiles.Refusal{Text: fmt.Sprintf("%s has too many symbolic links: give a path without them", client.GuestName(typed))}
		}
		r.links, r.top, ownEnd = append(r.links, r.top), path.Dir(r.top), ownEnd && rest != ""
		if rest = target + "/" + rest; path.IsAbs(target) {
			r.top = "/"
		}
	}
	return r, nil
}

// commonTarget returns the target that a symbolic link has in both moments, or "" if the path is a link in neither.
func commonTarget(past, present *guestfiles.Client, name string) (string, error) {
	was, _ := past.Stat(name, false) // the plan reports a path that is missing or unreadable
	is, _ := present.Stat(name, false)
	if err := cmp.Or(past.Err(), present.Err()); err != nil || was.Target == is.Target {
		return string(was.Target), err
	}
	if was.Target == "" {
		return "", &guestfiles.Refusal{Text: fmt.Sprintf("%s is a symlink now: put that path back instead, or copy the files with tandem archive fetch", client.GuestName(name))}
	}
	return "", &guestfiles.Refusal{Text: fmt.Sprintf("the symbolic link %s no longer leads to %s: put that link back first, or give a path without it", client.GuestName(name), was.Target)}
}

// check refuses a later present in which the route has changed.
func (r route) check(past, present *guestfiles.Client) error {
	for _, name := range r.links {
		if _, err := commonTarget(past, present, name); err != nil {
			return err
		}
	}
	return nil
}

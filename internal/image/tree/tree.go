// SPDX-License-Identifier: Apache-2.0

// Package tree follows paths in file systems that others made, which may be hostile:
// links and ".." never lead out of the tree, and only so many links are followed.
package tree

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Errors that all file systems have in common.
var (
	ErrNotExist = errors.New("no such file or directory")
	ErrNotDir   = errors.New("not a directory")
	ErrName     = errors.New("not a usable name")
)

const (
	maxLinks = 40
	maxParts = 4096 // of a path with all that its links add
)

// Source is a file system with nodes of its own kind.
type Source[N Node] interface {
	Root() (N, error)
	Child(dir N, name string) (N, error) // ErrNotExist, ErrNotDir
}

// Lookup finds what a path leads to.
func Lookup[N Node](s Source[N], name string) (found N, err error) {
	root, err := s.Root()
	if err != nil {
		return found, err
	}
	at, todo, links := []N{root}, split(name), 0
	for parts := 0; len(todo) > 0; parts++ {
		if parts > maxParts {
			return found, fmt.Errorf("the path is too long: %w", ErrName)
		}
		part := todo[0]
		todo = todo[1:]
		if part == ".." {
			at = at[:max(1, len(at)-1)]
			continue
		}
		next, err := s.Child(at[len(at)-1], part)
		if err != nil {
			return found, err
		}
		if next.Info().Kind() != Symlink {
			at = append(at, next)
			continue
		}
		target, err := next.Target()
		if err != nil {
			return found, err
		}
		if links++; links > maxLinks {
			return found, fmt.Errorf("too many symbolic links: %w", ErrName)
		}
		if strings.HasPrefix(target, "/") {
			at = at[:1]
		}
		todo = append(split(target), todo...)
	}
	return at[len(at)-1], nil
}

// split gives the parts of a path that lead on.
func split(name string) []string {
	return slices.DeleteFunc(strings.Split(name, "/"), func(s string) bool { return s == "" || s == "." })
}

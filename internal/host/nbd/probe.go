// SPDX-License-Identifier: Apache-2.0

package nbd

import (
	"context"
	"errors"
	"slices"

	"tandem/internal/services/store/wire"
)

// Condition is what Probe finds out about a server.
type Condition struct {
	Missing []string        // those of the given exports that it does not serve
	Ailing  []string        // all exports whose drives hang or fail
	Space   wire.Space      // zero if it does not tell
	Damaged []wire.Verified // all exports that are damaged or have no checksums
}

// Probe checks that the server of url answers. It opens no export, so it disturbs no VM and leaves no
// line in a healthy store's log.
func Probe(ctx context.Context, url string, exports []string) (c Condition, err error) {
	t, err := parseURL(url)
	if err != nil {
		return c, err
	}
	s, err := reach(ctx, t, func(s *session) error {
		if s.old {
			return nil // its greeting is all that we can ask for
		}
		listed, err := s.list(wire.OptList)
		if no := (*refusedError)(nil); errors.As(err, &no) && no.kind != wire.RepErrTLS {
			return nil // other servers may keep their list to themselves
		}
		if err != nil {
			return err
		}
		for _, name := range exports {
			if !slices.Contains(listed, name) && Absent(s.ask(wire.OptInfo, name)) {
				c.Missing = append(c.Missing, name)
			}
		}
		if c.Ailing, err = s.list(wire.OptAiling); err == nil {
			c.Space, err = s.space()
		}
		if err == nil {
			c.Damaged, err = s.verify(wire.Verify{})
		}
		if errors.As(err, new(*refusedError)) {
			return nil // only tandem store knows these requests, and an older one not all
		}
		return err
	})
	if err != nil {
		return Condition{}, err
	}
	s.raw.Close()
	return c, nil
}

// IsReadOnly reports whether nobody can write to an export. It does not open the export, because a store makes a connection
// read-only also while a VM writes to the disk.
func IsReadOnly(ctx context.Context, url string) (bool, error) {
	t, err := parseURL(url)
	if err != nil {
		return false, err
	}
	s, err := reach(ctx, t, func(s *session) error {
		if s.old {
			return errors.ErrUnsupported
		}
		return s.ask(wire.OptInfo, t.export)
	})
	if err != nil {
		return false, err
	}
	s.raw.Close()
	return s.flags&wire.FlagReadOnly != 0, nil
}

// space asks a store how full it is.
func (s *session) space() (space wire.Space, err error) {
	if _, err := s.nc.Write(wire.AppendOption(nil, wire.OptSpace, nil)); err != nil {
		return space, err
	}
	kind, data, err := s.readOptReply(wire.OptSpace)
	if err == nil && kind == wire.RepInfo {
		if told, ok := wire.ParseSpace(data); ok {
			space = told
		}
		kind, data, err = s.readOptReply(wire.OptSpace)
	}
	if err == nil && kind != wire.RepAck {
		err = refused(kind, data)
	}
	return space, err
}

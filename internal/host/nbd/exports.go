// SPDX-License-Identifier: Apache-2.0

package nbd

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"tandem/internal/services/store/wire"
)

// Absent reports whether a server said that it has no such export.
func Absent(err error) bool {
	no := (*refusedError)(nil)
	return errors.As(err, &no) && no.kind == wire.RepErrUnknown
}

// Make has a store make an empty disk of a size, in its folder.
func Make(ctx context.Context, url string, size uint64) error {
	return change(ctx, url, wire.Change{Kind: wire.MakeExport, Size: size})
}

// Grow has a store make an export larger. A guest that uses it is not told.
func Grow(ctx context.Context, url string, size uint64) error {
	return change(ctx, url, wire.Change{Kind: wire.GrowExport, Size: size})
}

// Remove has a store delete a disk that nobody uses, and which belongs to the VM that the caller has
// seen to have it.
func Remove(ctx context.Context, url string, from wire.User) error {
	return change(ctx, url, wire.Change{Kind: wire.RemoveExport, From: from})
}

func change(ctx context.Context, url string, c wire.Change) error {
	t, err := parseURL(url)
	if err != nil {
		return fmt.Errorf("disk %s: %w", url, err)
	}
	c.Export = t.export
	s, err := reach(ctx, t, func(s *session) error { return s.tell(wire.OptExport, c.Append(nil)) })
	if no := (*refusedError)(nil); errors.As(err, &no) && no.kind == wire.RepErrUnsup {
		err = errors.New("the server is not a tandem store: create, resize or remove the disk on the server itself")
	}
	if err != nil {
		return fmt.Errorf("disk %s: %w", url, err)
	}
	return s.raw.Close()
}

// maxExports bounds what a server may list.
const maxExports = 1 << 16

// List returns the names of a server's exports; that of the URL does not count.
func List(ctx context.Context, url string) (names []string, err error) {
	t, err := parseURL(url)
	if err != nil {
		return nil, fmt.Errorf("store %s: %w", url, err)
	}
	s, err := reach(ctx, t, func(s *session) (err error) { names, err = s.list(wire.OptList); return err })
	if err != nil {
		return nil, fmt.Errorf("store %s: %w", url, err)
	}
	return names, s.raw.Close()
}

func (s *session) list(option uint32) (names []string, err error) {
	if _, err := s.nc.Write(wire.AppendOption(nil, option, nil)); err != nil {
		return nil, err
	}
	for range maxExports {
		kind, data, err := s.readOptReply(option)
		switch {
		case err != nil:
			return nil, err
		case kind == wire.RepAck:
			return names, nil
		case kind != wire.RepServer:
			return nil, refused(kind, data)
		}
		if len(data) < 4 || int64(len(data)-4) < int64(binary.BigEndian.Uint32(data)) {
			return nil, errors.New("the server's list is malformed")
		}
		names = append(names, string(data[4:4+binary.BigEndian.Uint32(data)]))
	}
	return nil, errors.New("the server's list of exports is too long")
}

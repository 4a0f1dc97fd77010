// SPDX-License-Identifier: Apache-2.0

package nbd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"tandem/internal/services/store/wire"
)

// ErrNoChecksums says that a server can't verify its disks.
var ErrNoChecksums = errors.New("its server keeps no checksums: serve it with this release of tandem store")

// Verify asks a store about the damage of a disk. q may begin or stop a verification.
func Verify(ctx context.Context, url string, q wire.Verify) (wire.Verified, error) {
	t, err := parseURL(url)
	if err != nil {
		return wire.Verified{}, fmt.Errorf("disk %s: %w", url, err)
	}
	return verify(ctx, t, q)
}

// Damage asks the store what it knows about the damage of this disk.
func (d *Disk) Damage(ctx context.Context) (wire.Verified, error) {
	return verify(ctx, d.target, wire.Verify{})
}

func verify(ctx context.Context, t target, q wire.Verify) (wire.Verified, error) {
	var list []wire.Verified
	q.Export = t.export
	s, err := reach(ctx, t, func(s *session) (err error) {
		if s.old {
			return ErrNoChecksums
		}
		if q.Export == "" { // the server's only export
			names, err := s.list(wire.OptList)
			if err != nil || len(names) != 1 {
				return errors.Join(err, ErrNoChecksums)
			}
			q.Export = names[0]
		}
		list, err = s.verify(q)
		return err
	})
	if no := (*refusedError)(nil); errors.As(err, &no) && no.kind == wire.RepErrUnsup {
		return wire.Verified{}, ErrNoChecksums
	}
	if err != nil {
		return wire.Verified{}, err
	}
	s.raw.Close()
	if len(list) != 1 {
		return wire.Verified{}, errors.New("the store's answer about a verification is malformed")
	}
	return list[0], nil
}

func (s *session) verify(q wire.Verify) (list []wire.Verified, err error) {
	request, _ := json.Marshal(q) // it has only plain fields
	if _, err := s.nc.Write(wire.AppendOption(nil, wire.OptVerify, request)); err != nil {
		return nil, err
	}
	for range maxExports {
		kind, data, err := s.readOptReply(wire.OptVerify)
		switch {
		case err != nil:
			return nil, err
		case kind == wire.RepAck:
			return list, nil
		case kind != wire.RepInfo:
			return nil, refused(kind, data)
		}
		var v wire.Verified
		if err := json.Unmarshal(data, &v); err != nil {
			return nil, fmt.Errorf("the store's answer about a verification is malformed: %w", err)
		}
		list = append(list, v)
	}
	return nil, errors.New("the server's list of exports is too long")
}

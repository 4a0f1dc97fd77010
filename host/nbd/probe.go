// SPDX-License-Identifier: Apache-2.0

package nbd

import (
	"context"
	"errors"
	"slices"

	"tandem/host/nbd/wire"
)

// Probe checks that the server of url answers, and returns those of the given exports that it does
// not serve. It opens no export, so it disturbs no VM and leaves no line in a healthy store's log.
func Probe(ctx context.Context, url string, exports []string) (missing []string, err error) {
	t, err := parseURL(url)
	if err != nil {
		return nil, err
	}
	s, err := reach(ctx, t, func(s *session) error {
		if s.old {
			return nil // its greeting is all that we can ask for
		}
		listed, err := s.list()
		if no := (*refusedError)(nil); errors.As(err, &no) && no.kind != wire.RepErrTLS {
			return nil // other servers may keep their list to themselves
		}
		if err != nil {
			return err
		}
		for _, name := range exports {
			if !slices.Contains(listed, name) && Absent(s.ask(wire.OptInfo, name)) {
				missing = append(missing, name)
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	s.raw.Close()
	return missing, nil
}

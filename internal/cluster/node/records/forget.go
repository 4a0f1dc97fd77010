// SPDX-License-Identifier: Apache-2.0

package records

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/registry"
)

// ForgetServer deletes what other records say about a machine that is no member, so that a new machine of that name inherits
// nothing. It may take more writes than one transaction can hold, and can be repeated.
func (rc *Records) ForgetServer(ctx context.Context, name string) error {
	return local.RetryWhile(ctx, func(err error) bool { return errors.Is(err, etcd.ErrChanged) }, func() error {
		c, s, err := rc.Load(ctx)
		if err != nil {
			return err
		}
		if _, isMember := s.Node(name); isMember {
			return nil
		}
		for _, v := range s.VMs {
			if err := rc.forgetParameters(ctx, c, s, v.Name, name); err != nil {
				return err
			}
			if p := s.Proofs[v.Name].Without(name); !p.Equal(s.Proofs[v.Name]) {
				if err := c.SaveSide(ctx, s, v, &p); err != nil {
					return err
				}
			}
		}
		if _, exists := s.FenceDevices[name]; exists {
			if err := c.Save[registry.FenceDevice](ctx, s, name, nil); err != nil {
				return err
			}
		}
		var members []string
		for _, h := range s.Nodes {
			members = append(members, h.Name)
		}
		if noted := s.Noted.WithoutHost(name, members); len(noted.Mutes) < len(s.Noted.Mutes) {
			return c.SaveNoted(ctx, s, noted)
		}
		return nil
	})
}

func (rc *Records) forgetParameters(ctx context.Context, c *etcd.Client, s *registry.Snapshot, vm, server string) error {
	r, changed := s.AddressAgents[vm], false
	r.Agents = slices.Clone(r.Agents)
	var events []string
	for at, a := range r.Agents {
		hasParameters := len(a.Public.ServerParameters[server]) > 0
		if hasParameters {
			events = append(events, fmt.Sprintf("the agent of %v loses its parameters for %s, because that server was removed", a.Public.Address, server))
		}
		if hasParameters || slices.Contains(a.Servers, server) {
			r.Agents[at], changed = a.Without(server, s.ServerNames()), true
		}
	}
	if !changed {
		return nil
	}
	v, _ := s.VM(vm)
	if err := c.SaveSide(ctx, s, v, &r); err != nil {
		return err
	}
	for _, text := range events {
		rc.Event(ctx, c, vm, KindAddress, 0, "%s", text)
	}
	return nil
}

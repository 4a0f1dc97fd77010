// SPDX-License-Identifier: Apache-2.0

package forkcontroller

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"tandem/internal/cluster/fork"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/member"
	"tandem/internal/cluster/node/records"
)

// The Controller is the member.Guide.

// BeforeStart implements member.Guide.
func (ct *Controller) BeforeStart(ctx context.Context, set *local.Settings, first bool) (member.Start, error) {
	s, callsRoll := ct.look(), false
	ct.step(func(m *fork.Machine) { callsRoll = m.Stopped(s, first) })
	if callsRoll {
		if err := ct.hear(ctx, ct.ask(ctx)); err != nil {
			return member.Together, err
		}
	}
	var actions []fork.Action
	if callsRoll && ct.Member.WouldFound(set) {
		ct.step(func(m *fork.Machine) { actions = m.Replace(s) })
		if err := ct.run(ctx, set, actions); err != nil {
			return member.Together, err
		}
	}
	var f *fork.Fork
	s = ct.look()
	s.Records = cmp.Or(ct.Records.Remembered(), s.Records)
	ct.step(func(m *fork.Machine) { actions, f = m.BeforeStart(s) })
	err := ct.run(ctx, set, actions)
	switch {
	case f != nil && err != nil:
		return member.Together, ct.tell(err)
	case f != nil:
		ct.Local.Log.Warn("continuing as etcd's only voter", "off", f.Off)
		if f.Unfilled {
			return member.WithoutLog, nil
		}
		return member.Alone, nil
	case errors.Is(err, member.ErrOtherCluster):
		return member.Together, err
	case err != nil:
		ct.Local.Log.Warn("this host could not rejoin, and tries again", "err", err)
	}
	if len(actions) > 0 && actions[0].Removed {
		return member.Together, records.ErrRemoved
	}
	return member.Together, nil
}

// AfterStart implements member.Guide.
func (ct *Controller) AfterStart(ctx context.Context, set *local.Settings, how member.Start, err error) error {
	if err == nil {
		s := ct.look()
		var actions []fork.Action
		ct.step(func(m *fork.Machine) { actions = m.AfterStart(s) })
		ctx, cancel := context.WithTimeout(ctx, aloneTime/2)
		defer cancel()
		if err = ct.run(ctx, set, actions); err != nil {
			err = unrecorded(err, ct.path(local.ForkFile))
		}
	}
	if how != member.Together {
		return ct.tell(err)
	}
	return err
}

// IsOrdered implements member.Guide.
func (ct *Controller) IsOrdered() (is bool) {
	ct.step(func(m *fork.Machine) { is = m.IsOrdered() })
	return is
}

// tell passes the outcome of a fork to the request that may be waiting for it.
func (ct *Controller) tell(err error) error {
	if err != nil {
		err = fmt.Errorf("continue alone: %w", err)
	}
	select {
	case ct.forked <- err:
	default:
	}
	return err
}

// SPDX-License-Identifier: Apache-2.0

package servers

import (
	"context"
	"errors"
	"net/netip"

	"tandem/internal/cli/stage"
)

// twinVMs are two unprotected guests that work at once, each for its own clients. They keep as many cores busy as a pair
// does, so a pair's ratio to them is the cost of protection without that of a shared machine. The figures are those of the first.
type twinVMs struct {
	*vm
	second *vm
}

func bootTwins(ctx context.Context, g *stage.Guest, c columnSpec, first, second netip.Prefix, dir string) (t *twinVMs, err error) {
	t = &twinVMs{}
	if t.vm, err = bootTandem(ctx, g, c, first, dir); err != nil {
		return nil, err
	}
	c.name += "2"
	if t.second, err = bootTandem(ctx, g, c, second, dir); err != nil {
		t.vm.close()
		return nil, err
	}
	return t, nil
}

// start reports the end when the servers of both guests have ended.
func (t *twinVMs) start(ctx context.Context, server string, ended func(error)) error {
	other, otherEnded := context.WithCancelCause(ctx)
	return errors.Join(t.second.start(ctx, server, otherEnded), t.vm.start(ctx, server, func(err error) {
		<-other.Done()
		ended(err)
	}))
}

func (t *twinVMs) stop(ctx context.Context) error {
	return errors.Join(t.second.stop(ctx), t.vm.stop(ctx))
}

func (t *twinVMs) close() {
	t.second.close()
	t.vm.close()
}

// hosts returns the addresses at which a column's servers take the load, beginning with the one that is measured.
func (c *column) hosts() []string {
	if t, is := c.engine.(*twinVMs); is {
		return []string{t.host(), t.second.host()}
	}
	return []string{c.host()}
}

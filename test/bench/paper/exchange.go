// SPDX-License-Identifier: Apache-2.0

package paper

import (
	"context"
	"errors"

	"tandem/test/bench/pin"
)

// exchange has both copies of a world change processors again and again until end is called.
// Each keeps to one, as on a host of its own; but the processors of a shared machine falter,
// each at other times, and this way both copies have the same of that.
func (w *world) exchange(ctx context.Context) (end func() error) {
	if len(w.copies()) < 2 || w.o.exchange <= 0 {
		return func() error { return nil }
	}
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() {
		var err error
		for turn := 1; err == nil && sleep(ctx, w.o.exchange) == nil; turn++ {
			err = w.move(turn)
		}
		ended <- errors.Join(err, w.move(0))
	}()
	return func() error {
		cancel()
		return <-ended
	}
}

func (w *world) move(turn int) (err error) {
	for i, c := range w.copies() {
		err = errors.Join(err, pin.Move(c.PID(), (turn+i)%2))
	}
	return err
}

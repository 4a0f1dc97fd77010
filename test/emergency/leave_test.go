// SPDX-License-Identifier: Apache-2.0

package emergency

import (
	"context"
	"testing"
	"time"

	"tandem/client"
)

// A daemon waits for its last answers when its host leaves, but not for a stream, during which nobody could reach it.
func TestStreamDoesNotDelayLeave(t *testing.T) {
	simulate(t, plain(false), func(w *world) {
		w.play("evacuate a b; 30s")
		w.must(w.Machine("b").Ask(func(ctx context.Context, api *client.Client) error {
			go func() { _ = api.Stream(ctx, func(string, []byte) error { return nil }) }() // it ends with an error
			time.Sleep(time.Second)
			if err := api.Leave(ctx); err != nil {
				return err
			}
			time.Sleep(time.Second)
			if w.isMember(ctx, api) {
				t.Error("a simulated second after the answer, the daemon is not back without its cluster")
			}
			return nil
		}))
	})
}

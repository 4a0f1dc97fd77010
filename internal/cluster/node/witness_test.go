// SPDX-License-Identifier: Apache-2.0

package node

import (
	"path/filepath"
	"testing"

	"tandem/client"
)

// A witness can't open an archive, so it has a server confirm a key and list a history.
func TestWitnessAsksServer(t *testing.T) {
	t.Parallel()
	c, ctx := newTrio(t), t.Context()
	added, err := c.clients["a"].AddArchive(ctx, client.ArchiveRequest{Name: "vault", Address: filepath.Join(c.dir, "vault")})
	c.must(err)
	c.create("db")
	w := c.clients["w"]
	patiently(t, "the witness confirms the key", func() bool { return w.ConfirmArchiveKey(ctx, "vault", added.Key) == nil })
	if err := w.ConfirmArchiveKey(ctx, "vault", "no key"); err == nil {
		t.Error("any key is confirmed")
	}
	if got, err := w.TimelineIn(ctx, "db", client.Moment{Archive: "vault"}, false); err != nil || got.Archive != "vault" {
		t.Errorf("the history: %+v, %v", got, err)
	}
}

// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// A pass that hangs is named, and holds up no other controller. The signals of that time give it one more pass.
func TestHangingPass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var changed Signal
		var slow, quick atomic.Int32
		release := make(chan struct{})
		table := Table{
			{Name: "slow", Vital: true, Every: time.Hour, Wakes: []*Signal{&changed}, Pass: func(context.Context) error { <-release; slow.Add(1); return nil }},
			{Name: "quick", Every: time.Hour, Pass: func(context.Context) error { quick.Add(1); return nil }},
		}
		go table.Run(t.Context(), slog.New(slog.DiscardHandler))
		time.Sleep(time.Minute)
		if name := table.Hanging(time.Second); name != "slow" || quick.Load() != 1 {
			t.Errorf("%q hangs, and the other controller has had %d passes", name, quick.Load())
		}
		changed.Raise()
		changed.Raise()
		close(release)
		time.Sleep(time.Minute)
		if name := table.Hanging(time.Second); name != "" || slow.Load() != 2 {
			t.Errorf("%q hangs after %d passes, want none after 2", name, slow.Load())
		}
	})
}

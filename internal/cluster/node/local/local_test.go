// SPDX-License-Identifier: Apache-2.0

package local

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
)

// Work that is queued too late is refused at once, so its caller does not keep the daemon from ending.
func TestLaterAfterStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lh, err := NewHost(Options{State: t.TempDir(), Run: t.TempDir()})
		if err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancel(t.Context())
		lh.StartWork(ctx)
		stop()
		lh.Wait()
		if err := lh.Later(t.Context(), func(context.Context) { t.Error("the job has run") }); !errors.Is(err, ErrStopping) {
			t.Errorf("%v, want %v", err, ErrStopping)
		}
	})
}

// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"context"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// A pass that fails is repeated each second at first, and then at its own period. Its error is logged once.
func TestFailingPass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		passes := 0
		ctx, cancel := context.WithTimeout(t.Context(), 150*time.Minute)
		defer cancel()
		Table{{Name: "x", Every: time.Hour, Pass: func(context.Context) error { passes++; return io.EOF }}}.Run(ctx, slog.New(slog.NewTextHandler(&log, nil)))
		if passes != 31+2 || strings.Count(log.String(), "err=EOF") != 1 {
			t.Errorf("%d passes, and the log:\n%s", passes, &log)
		}
	})
}

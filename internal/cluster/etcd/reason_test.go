// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"context"
	"errors"
	"testing"
)

// Members that fail alike share one line, so that the status has room for it.
func TestReasonSaysEachErrorOnce(t *testing.T) {
	err := reason(map[string]error{"a": failed(context.DeadlineExceeded), "b": ErrFull, "c": failed(context.DeadlineExceeded)})
	want := "a, c: etcd does not answer (context deadline exceeded)\nb: " + ErrFull.Error()
	if err.Error() != want || !errors.Is(err, ErrSilent) || !errors.Is(err, ErrFull) {
		t.Errorf("the reason is %q, want %q", err, want)
	}
}

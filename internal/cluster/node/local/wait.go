// SPDX-License-Identifier: Apache-2.0

package local

import (
	"context"
	"net"
	"syscall"
	"time"

	"tandem/internal/base/async"
	"tandem/internal/cluster/controller"
)

// Last returns at most the last n items of a list.
func Last[T any](list []T, n int) []T { return list[max(0, len(list)-n):] }

// Every calls do at each multiple of a period, until ctx ends.
func Every(ctx context.Context, period time.Duration, do func()) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-controller.Next(period):
			do()
		}
	}
}

// RetryWhile repeats f while it fails with a temporary error, until ctx ends.
func RetryWhile(ctx context.Context, isTemporary func(error) bool, f func() error) error {
	for {
		err := f()
		if err == nil || !isTemporary(err) {
			return err
		}
		if !async.Sleep(ctx, Tick) {
			return err
		}
	}
}

// Listen opens a port, and waits for it if an earlier daemon still holds it.
func (lh *Host) Listen(ctx context.Context, addr string) (l net.Listener, err error) {
	ctx, cancel := context.WithTimeout(ctx, goneTime)
	defer cancel()
	err = await(ctx, syscall.EADDRINUSE, func() (err error) { l, err = lh.System.Listen("tcp", addr); return err })
	return l, err
}

// FindTime is how long a request waits for a VM that is about to run, for example just after a failover.
const FindTime = 5 * time.Second

const (
	Tick      = 250 * time.Millisecond
	LoadEvery = 2 * time.Second // without a change
	BeatEvery = time.Second
)

// SPDX-License-Identifier: Apache-2.0

// Package async has two things that the standard library lacks: a sleep that ends with its context, and a concurrent map over a slice.
package async

import (
	"context"
	"sync"
	"time"
)

// Sleep waits for a time, and reports whether that has passed before ctx ended.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// Map calls f for all items at once, and returns the results in the order of the items.
func Map[T, R any](items []T, f func(T) R) []R {
	results := make([]R, len(items))
	var all sync.WaitGroup
	for i, item := range items {
		all.Go(func() { results[i] = f(item) })
	}
	all.Wait()
	return results
}

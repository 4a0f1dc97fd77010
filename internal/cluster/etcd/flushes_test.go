// SPDX-License-Identifier: Apache-2.0

package etcd

import "testing"

// Flushes finds the histogram in which etcd counts them.
func TestFlushes(t *testing.T) {
	p := serve(t)
	p.srv.Close()
	p.cfg.NoSync = false
	p.start(t)
	before, _ := Flushes()
	found(t, p)
	if count, seconds := Flushes(); count <= before || seconds <= 0 {
		t.Errorf("%d flushes before a write, and %d after it, in %v s", before, count, seconds)
	}
}

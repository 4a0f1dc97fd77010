// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"testing"
	"time"
)

// The variable that we scale is still that of etcd's prober.
func TestProberInterval(t *testing.T) {
	if proberInterval != 5*time.Minute {
		t.Errorf("it is %v: see what has become of proberInterval in etcd's package rafthttp", proberInterval)
	}
}

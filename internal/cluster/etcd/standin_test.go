// SPDX-License-Identifier: Apache-2.0

package etcd_test

import (
	"testing"

	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/etcd/etcdtest"
)

func init() {
	etcd.StandIn = func(t *testing.T) etcd.Provider { return new(etcdtest.Server).On(t.Context(), "127.0.0.1") }
}

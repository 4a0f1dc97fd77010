// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"time"
	_ "unsafe" // for go:linkname

	_ "go.etcd.io/etcd/server/v3/etcdserver/api/rafthttp" // it sets the variable first
)

// Each member probes each other member every 4 s, with a TLS handshake each time. That feeds only metrics and warnings which
// we do not use, and costs a witness half a gigabyte a day. etcd has no setting for it.
//
// This is sound because the variable is a time.Duration there too, and is written only before any member runs.
// TestProberInterval notices if etcd changes it.
//
//go:linkname proberInterval go.etcd.io/etcd/server/v3/etcdserver/api/rafthttp.proberInterval
var proberInterval time.Duration

func init() { proberInterval *= 75 }

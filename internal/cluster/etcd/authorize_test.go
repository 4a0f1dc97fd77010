// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// Each request that a VM may make about itself is refused for another VM, and for a range of keys.
func TestVMRights(t *testing.T) {
	inTxn := func(op *pb.RequestOp) any { return &pb.TxnRequest{Failure: []*pb.RequestOp{op}} }
	for name, request := range map[string]func(key, end []byte) any{
		"read":    func(key, end []byte) any { return &pb.RangeRequest{Key: key, RangeEnd: end} },
		"compare": func(key, end []byte) any { return &pb.TxnRequest{Compare: []*pb.Compare{{Key: key, RangeEnd: end}}} },
		"delete": func(key, end []byte) any {
			return inTxn(&pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: key, RangeEnd: end}}})
		},
	} {
		db, own := vmRights("db"), []byte(variablesKey("db"))
		got := [3]bool{db.allow(request(own, nil)), db.allow(request([]byte(variablesKey("db2")), nil)), db.allow(request(own, []byte{0}))}
		if got != [3]bool{true, false, false} {
			t.Errorf("it may %s its own record, another's and a range: %v", name, got)
		}
	}
}

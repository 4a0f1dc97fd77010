// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Other hosts ask a member for its status also between its removal and its end. The process survives that.
func TestStatusOfRemovedMember(t *testing.T) {
	p := serve(t)
	asked := pb.NewMaintenanceClient(found(t, p).c.ActiveConnection())
	if _, err := asked.Status(t.Context(), &pb.StatusRequest{}); err != nil {
		t.Fatal(err)
	}
	member := p.srv.(*Server).e.Server
	member.Cluster().(*membership.RaftCluster).RemoveMember(member.MemberID(), membership.ApplyBoth) // as etcd applies a removal
	if _, err := asked.Status(t.Context(), &pb.StatusRequest{}); status.Code(err) != codes.Unavailable {
		t.Errorf("the status of a removed member: %v", err)
	}
}

// A member that has stopped has closed its database, and still has clients. The process survives their requests.
func TestStatusOfStoppedMember(t *testing.T) {
	p := serve(t)
	asked := pb.NewMaintenanceClient(found(t, p).c.ActiveConnection())
	member := p.srv.(*Server)
	member.Interrupt()
	<-member.e.Server.StopNotify()
	if _, err := asked.Status(t.Context(), &pb.StatusRequest{}); status.Code(err) != codes.Unavailable {
		t.Errorf("the status of a stopped member: %v", err)
	}
}

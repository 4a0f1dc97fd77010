// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"context"
	"os"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"tandem/internal/base/certs"
)

// Each member decides by a client's certificate what the client may do. A host may do everything. A VM's process may
// read the cluster's identity, and read and write its own claim and UEFI variables. Nothing about this is stored in
// etcd, so it holds through every change of the members.

// maxClaim bounds the bytes of a claim, which every daemon keeps in memory.
const maxClaim = 4 << 10

// secure restricts what VMs can do at a member that is about to start, and removes old secrets from its files.
func secure(c *embed.Config, cfg ServerConfig) error {
	cas, err := os.ReadFile(cfg.CA)
	if err != nil {
		return err
	}
	strict := certs.AllStrict(cas)
	if strict { // A CA from an older release has issued host certificates without this name.
		c.PeerTLSInfo.AllowedHostnames = []string{certs.HostName}
	}
	c.GRPCAdditionalServerOptions = append(c.GRPCAdditionalServerOptions, grpc.ChainUnaryInterceptor(authorizeCall), grpc.ChainStreamInterceptor(authorizeStream))
	if err := scrubIfDue(cfg.Dir, strict); err != nil {
		logger(cfg.Log).Warn("old secrets stay in this member's files until its next start", zap.Error(err))
	}
	return nil
}

func authorizeCall(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	if !allows(ctx, request) {
		return nil, rpctypes.ErrGRPCPermissionDenied
	}
	return handle(ctx, request)
}

func authorizeStream(server any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	if !allows(stream.Context(), nil) {
		return rpctypes.ErrGRPCPermissionDenied
	}
	return handle(server, stream)
}

func allows(ctx context.Context, request any) bool {
	caller, known := peer.FromContext(ctx)
	if !known {
		return false
	}
	info, _ := caller.AuthInfo.(credentials.TLSInfo)
	if len(info.State.VerifiedChains) == 0 {
		return false
	}
	vm, isVM := certs.VMOf(info.State.VerifiedChains[0][0])
	return !isVM || vmRights(vm).allow(request)
}

// vmRights is the name of a VM. Its methods decide what that VM's certificate allows.
type vmRights string

func (vm vmRights) allow(request any) bool {
	switch r := request.(type) {
	case *pb.RangeRequest:
		return vm.mayRead(r.Key, r.RangeEnd)
	case *pb.TxnRequest:
		for _, c := range r.Compare {
			if !vm.mayRead(c.Key, c.RangeEnd) {
				return false
			}
		}
		return !slices.ContainsFunc(slices.Concat(r.Success, r.Failure), func(op *pb.RequestOp) bool { return !vm.allowOp(op) })
	}
	return false
}

func (vm vmRights) allowOp(op *pb.RequestOp) bool {
	switch get, put, drop := op.GetRequestRange(), op.GetRequestPut(), op.GetRequestDeleteRange(); {
	case get != nil:
		return vm.mayRead(get.Key, get.RangeEnd)
	case put != nil:
		return put.Lease == 0 && vm.mayWrite(put.Key, put.Value)
	case drop != nil:
		return len(drop.RangeEnd) == 0 && vm.owns(drop.Key, variablesKey)
	}
	return false
}

func (vm vmRights) mayRead(key, rangeEnd []byte) bool {
	return len(rangeEnd) == 0 && (string(key) == identityKey || vm.owns(key, claimKey) || vm.owns(key, variablesKey))
}

func (vm vmRights) mayWrite(key, value []byte) bool {
	if vm.owns(key, claimKey) { // one damaged claim would keep the daemons from reading any record
		_, err := decodeClaim(value)
		return err == nil && len(value) <= maxClaim
	}
	return vm.owns(key, variablesKey)
}

// owns reports whether a key is the one that keyOf returns for this VM.
func (vm vmRights) owns(key []byte, keyOf func(vm string) string) bool {
	name, ok := strings.CutPrefix(string(key), keyOf(""))
	return ok && ValidName(name) && name == string(vm)
}

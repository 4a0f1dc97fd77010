// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package cluster

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"tandem/test/lab"
)

// party makes ordinary requests to the server a, with the credentials of a column of the table in SECURITY.md.
type party struct {
	*lab.Lab
	user     user
	keys     []string // paths without .pem and .key
	token    string
	drive    string // a directory that it can read
	offline  bool   // it can make no socket, as a test of package sandbox shows
	expected bool   // the table says that it gets through
}

// results say for each request whether it got through.
type results map[string]bool

type user struct{ uid, gid uintptr }

var stranger = user{4711, 4711}

// userOf returns zero for a process that has ended.
func userOf(pid int) (u user) {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	for line := range strings.Lines(string(status)) {
		_, _ = fmt.Sscanf(line, "Uid: %d", &u.uid)
		_, _ = fmt.Sscanf(line, "Gid: %d", &u.gid)
	}
	return u
}

// assume changes the effective user of this thread.
func (u user) assume() {
	const same = ^uintptr(0)
	for _, call := range [][2]uintptr{{unix.SYS_SETRESGID, u.gid}, {unix.SYS_SETRESUID, u.uid}} {
		if _, _, err := unix.RawSyscall(call[0], same, call[1], same); err != 0 {
			panic(err)
		}
	}
}

// opens tries files and Unix sockets, which must exist.
func (p party) opens(paths ...string) results {
	r := results{}
	for _, path := range paths {
		r[path] = p.canOpen(path, lab.Must(os.Stat(path)).Mode().Type() == fs.ModeSocket)
	}
	return r
}

func (p party) canOpen(path string, socket bool) bool {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	p.user.assume()
	defer user{}.assume()
	if socket {
		conn, err := net.Dial("unix", path)
		return err == nil && conn.Close() == nil
	}
	file, err := os.Open(path)
	return err == nil && file.Close() == nil
}

func (p party) dial(_ context.Context, address string) (net.Conn, error) {
	if p.offline {
		return nil, unix.EPERM
	}
	return p.DialFrom("a", address)
}

// withAnyKey reports whether something works without a certificate, or with one of the party's.
func (p party) withAnyKey(try func(*tls.Config) bool) bool {
	pairs := []tls.Certificate{{}}
	for _, path := range p.keys {
		pairs = append(pairs, lab.Must(tls.LoadX509KeyPair(path+".pem", path+".key")))
	}
	return slices.ContainsFunc(pairs, func(pair tls.Certificate) bool {
		return try(&tls.Config{InsecureSkipVerify: true, GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }})
	})
}

var parameter = regexp.MustCompile(`\{\w+\}`)

// asks tries routes, with names that do not exist. It leaves out changes to the whole cluster that the party may make.
func (p party) asks(server string, routes ...string) results {
	r := results{}
	for _, route := range routes {
		method, path, _ := strings.Cut(route, " ")
		if p.expected && method != "GET" && !parameter.MatchString(path) {
			continue
		}
		r[route] = p.withAnyKey(func(conf *tls.Config) bool {
			q := lab.Must(http.NewRequest(method, server+parameter.ReplaceAllString(path, "nothing"), nil))
			if p.token != "" {
				q.Header.Set("Authorization", "Bearer "+p.token)
			}
			answer, err := (&http.Transport{TLSClientConfig: conf, DisableKeepAlives: true,
				DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return p.dial(ctx, address) }}).RoundTrip(q)
			if err != nil {
				return false
			}
			defer answer.Body.Close()
			return answer.StatusCode != http.StatusUnauthorized && answer.StatusCode != http.StatusForbidden
		})
	}
	return r
}

// calls reports whether etcd answers a request. It waits for an etcd that should, because that may be electing a leader.
func (p party) calls(method string, request, answer any) bool {
	once := func() bool {
		return p.withAnyKey(func(conf *tls.Config) bool {
			conn := lab.Must(grpc.NewClient("passthrough:///"+p.Address("a")+":7370", grpc.WithContextDialer(p.dial), grpc.WithTransportCredentials(credentials.NewTLS(conf))))
			defer conn.Close()
			stream, err := conn.NewStream(p.T.Context(), &grpc.StreamDesc{ServerStreams: true}, "/etcdserverpb."+method)
			return err == nil && stream.SendMsg(request) == nil && stream.RecvMsg(answer) == nil
		})
	}
	return once() || p.expected && p.keys != nil && lab.Eventually(time.Minute, time.Second, once)
}

// mayDo sends an operation in the branch of a transaction that is not taken.
func (p party) mayDo(op *pb.RequestOp) bool {
	return p.calls("KV/Txn", &pb.TxnRequest{Failure: []*pb.RequestOp{op}}, &pb.TxnResponse{})
}

func put(name, value string) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("/tandem/" + name), Value: []byte(value)}}}
}

func (p party) usesKeys(names ...string) results {
	r := results{}
	for _, name := range names {
		key := []byte("/tandem/" + name)
		r["reading "+name] = p.calls("KV/Range", &pb.RangeRequest{Key: key}, &pb.RangeResponse{})
		r["comparing "+name] = p.calls("KV/Txn", &pb.TxnRequest{Compare: []*pb.Compare{{Key: key}}}, &pb.TxnResponse{})
		r["writing "+name] = p.mayDo(put(name, `{"epoch": 1, "owner": "x"}`))
	}
	return r
}

func (p party) administersEtcd() results {
	r, claim := p.usesKeys("vms/own", "secrets/own", "nodes/a", "api-tokens/x", "trust/ca"), []byte("/tandem/claims/own")
	r["writing the identity"] = p.mayDo(put("cluster", "{}"))
	r["a damaged claim"] = p.mayDo(put("claims/own", "{"))
	r["deleting a claim"] = p.mayDo(&pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: claim}}})
	r["a nested transaction"] = p.mayDo(&pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{}}})
	r["a range"] = p.calls("KV/Range", &pb.RangeRequest{Key: claim, RangeEnd: []byte{0}}, &pb.RangeResponse{})
	r["the members"] = p.calls("Cluster/MemberList", &pb.MemberListRequest{}, &pb.MemberListResponse{})
	r["a snapshot"] = p.calls("Maintenance/Snapshot", &pb.SnapshotRequest{}, &pb.SnapshotResponse{})
	return r
}

func channelOf(l *lab.Lab, vm string) string {
	var process struct{ Address string }
	l.Must(json.Unmarshal(lab.Must(os.ReadFile(l.Path("a", "run", "notes", vm, "process.json"))), &process))
	return process.Address
}

func (p party) entersVM(vm string) results {
	r := p.opens(p.Path("a", "run", "vms", vm, "control.sock"), p.Path("a", "run", "keys", vm, "etcd.key"), p.Path("a", "state", "console", vm+".log"),
		p.Path("a", "state", "snapshots", vm), lab.Must(filepath.Glob(p.Path("a", "state", "disks", vm, "*.raw")))[0])
	r["the logging channel"] = p.withAnyKey(func(conf *tls.Config) bool {
		plain, err := p.dial(p.T.Context(), channelOf(p.Lab, vm))
		if err != nil {
			return false
		}
		defer plain.Close()
		conf.NextProtos = []string{"tandem-channel/7"}
		conn := tls.Client(plain, conf)
		if conn.Handshake() != nil || conn.CloseWrite() != nil {
			return false
		}
		_, err = conn.Read(make([]byte, 1)) // in TLS 1.3, a server refuses a certificate after the handshake
		return err == nil || errors.Is(err, io.EOF)
	})
	return r
}

// finds looks for texts in all that is stored where the party can read it.
func (p party) finds(texts ...string) results {
	var records pb.RangeResponse
	p.expected = false
	p.calls("KV/Range", &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}, &records)
	r := results{}
	search := func(data []byte) {
		for _, text := range texts {
			r[text] = r[text] || bytes.Contains(data, []byte(text))
		}
	}
	search([]byte(records.String()))
	for _, dir := range []string{p.drive, p.Path("a", "state"), p.Path("a", "run")} {
		_ = filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error { // files come and go
			if err == nil && e.Type().IsRegular() && (dir == p.drive || p.canOpen(path, false)) {
				data, _ := os.ReadFile(path)
				search(data)
			}
			return nil
		})
	}
	return r
}

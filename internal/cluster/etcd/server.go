// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"gopkg.in/natefinch/lumberjack.v2"
)

// Times of the embedded etcd. An election begins after one to two times electionMs
// without a heartbeat, and while there is no leader no claim can be answered.
const (
	heartbeatMs  = 50
	electionMs   = 500
	meteredMs    = 250 // replaces heartbeatMs for a witness on a metered link
	startTimeout = 60 * time.Second
	quota        = 1 << 30 // bytes
	history      = "10m"   // of old revisions, which are in memory too; nobody reads them

	// The log of raft is in memory up to the next snapshot, and some of it beyond for members
	// that are behind; who is further behind gets all data, some MiB.
	snapshotEvery = 1000 // entries; a quiet cluster writes some thousand in an hour
	keepBehind    = 500

	// spareTime is how long a sparing member keeps changes out of its database, where each commit costs many pages.
	// They are durable in its log, from which it applies them again after a crash.
	spareTime = 5 * time.Minute

	// MaxLearners is how many members may have no vote. The leader sends them everything.
	MaxLearners = 4
)

// ServerConfig is one member of the embedded etcd.
type ServerConfig struct {
	Name, Dir     string
	Client, Peer  string // https://ADDRESS:PORT
	CA, Cert, Key string // PEM files
	Cluster       string // ID; a member of another cluster is not talked to
	Members       string // NAME=URL,… of all, for the first start
	Joins         bool   // the cluster is there already
	NoSync        bool   // for tests: a crash of the host loses what was acknowledged
	Quota         int64  // bytes that it may use; 0: quota
	Log           string // file for its diagnostics; empty: standard error, errors only

	Election time.Duration  // how long it waits for a leader or for votes, if that is longer than electionMs
	Metered  bool           // it sends fewer heartbeats, and so takes longer to miss a leader
	Sparing  bool           // it writes as little as it can, for a witness's memory card
	Alone    bool           // remove all other members, without asking them
	Started  func(Embedded) // if not nil, gets the member before Serve waits for a quorum
}

// Server is a member of the embedded etcd.
type Server struct {
	cfg ServerConfig
	e   *embed.Etcd

	failure atomic.Pointer[error] // of a listener; etcd tells it only once, and Failed has several callers
}

// Begun reports that the member of a folder has taken part: what it needs for its first start
// counts no more.
func Begun(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "member", "wal"))
	return err == nil
}

// Serve starts a member and waits until it takes part.
func Serve(ctx context.Context, cfg ServerConfig) (*Server, error) {
	c := embed.NewConfig()
	c.Name, c.Dir = cfg.Name, cfg.Dir
	client, err := url.Parse(cfg.Client)
	if err != nil {
		return nil, err
	}
	peer, err := url.Parse(cfg.Peer)
	if err != nil {
		return nil, err
	}
	c.ListenClientUrls, c.AdvertiseClientUrls = []url.URL{*client}, []url.URL{*client}
	c.ListenPeerUrls, c.AdvertisePeerUrls = []url.URL{*peer}, []url.URL{*peer}
	c.InitialCluster, c.InitialClusterToken = cfg.Members, cfg.Cluster
	c.ClusterState = embed.ClusterStateFlagNew
	if cfg.Joins {
		c.ClusterState = embed.ClusterStateFlagExisting
	}
	c.ClientTLSInfo = transport.TLSInfo{CertFile: cfg.Cert, KeyFile: cfg.Key, TrustedCAFile: cfg.CA, ClientCertAuth: true}
	c.PeerTLSInfo = c.ClientTLSInfo
	// A host's connections may come from another address than the one at which it is reached.
	c.PeerTLSInfo.SkipClientSANVerify = true
	c.TickMs, c.ElectionMs = heartbeatMs, max(electionMs, uint(cfg.Election.Milliseconds()))
	if cfg.Metered {
		c.TickMs, c.ElectionMs = meteredMs, max(c.ElectionMs, 5*meteredMs) // etcd allows no smaller ratio
	}
	c.AutoCompactionMode, c.AutoCompactionRetention = embed.CompactorModePeriodic, history
	c.QuotaBackendBytes, c.UnsafeNoFsync = cmp.Or(cfg.Quota, quota), cfg.NoSync
	c.EnableGRPCGateway = false
	c.MaxLearners = MaxLearners
	c.SnapshotCount, c.SnapshotCatchUpEntries = snapshotEvery, keepBehind
	if cfg.Sparing {
		c.BackendBatchInterval = spareTime
	}
	c.ZapLoggerBuilder = embed.NewZapLoggerBuilder(logger(cfg.Log))
	c.ForceNewCluster = cfg.Alone
	var guard removalGuard
	c.GRPCAdditionalServerOptions = guard.options()
	if err := errors.Join(markStarting(cfg.Dir), secure(c, cfg)); err != nil {
		return nil, fmt.Errorf("start etcd: %w", err)
	}
	e, err := embed.StartEtcd(c)
	if err != nil {
		if strings.Contains(err.Error(), "error validating peerURLs") { // etcd has no type for it
			return nil, fmt.Errorf("%w: %w", ErrRoster, err)
		}
		return nil, fmt.Errorf("start etcd at %s: %w", cfg.Client, err)
	}
	guard.member.Store(e.Server)
	s := &Server{cfg: cfg, e: e}
	if cfg.Started != nil {
		cfg.Started(s)
	}
	select {
	case <-e.Server.ReadyNotify():
		if !cfg.Joins {
			awaitClusterVersion(ctx, e.Server)
		}
		if cfg.Sparing {
			e.Server.Backend().ForceCommit() // a new member's database is still empty
		}
		unmarkStarting(cfg.Dir)
		return s, nil
	case err = <-e.Err():
	case <-e.Server.StoppingNotify():
	case <-ctx.Done():
		unmarkStarting(cfg.Dir)
		e.Server.Stop()
		e.Close()
		return nil, ctx.Err()
	}
	defer e.Close()
	return nil, s.why(err)
}

// awaitClusterVersion waits until a new cluster has a version, because etcd refuses a joining member as incompatible until then.
// The leader decides it at its first commit. If it misses that moment, it tries again after 4 s.
func awaitClusterVersion(ctx context.Context, member *etcdserver.EtcdServer) {
	for member.ClusterVersion() == nil {
		select {
		case <-ctx.Done():
			return
		case <-member.StoppingNotify():
			return
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// ErrRoster is that a member's first start had another list of members than etcd: one was added
// or removed since, or the member that was asked does not know yet.
var ErrRoster = errors.New("the members of etcd have changed")

// ErrOut is that the others go on without this host.
var ErrOut = errors.New("this host was removed from the cluster")

// logFiles has one *lumberjack.Logger for each path, because a member may be started many times.
var logFiles sync.Map

// logger keeps a file of at most 5 MB, and one older file beside it.
func logger(path string) *zap.Logger {
	format := zap.NewProductionEncoderConfig()
	format.EncodeTime = zapcore.ISO8601TimeEncoder
	out, level := zapcore.Lock(os.Stderr), zap.ErrorLevel
	if path != "" {
		file, _ := logFiles.LoadOrStore(path, &lumberjack.Logger{Filename: path, MaxSize: 5, MaxBackups: 1})
		_ = file.(io.Closer).Close() // the file may have been moved; the next line opens it again
		out, level = zapcore.AddSync(file.(io.Writer)), zap.WarnLevel
	}
	core := zapcore.NewSamplerWithOptions(zapcore.NewCore(zapcore.NewConsoleEncoder(format), out, level), time.Second, 100, 100)
	return zap.New(core, zap.AddCaller(), zap.AddStacktrace(zap.ErrorLevel), zap.ErrorOutput(out))
}

// Failed says why the member does not run any more, and nil while it does. It is ErrOut if
// the member has ended by itself, as one does that learns that the others have taken it out.
func (s *Server) Failed() error {
	if err := s.failure.Load(); err != nil {
		return s.why(*err)
	}
	select {
	case err := <-s.e.Err():
		s.failure.Store(&err)
		return s.why(err)
	case <-s.e.Server.StoppingNotify():
		return s.why(nil)
	default:
		return nil
	}
}

// why explains the end of a member. One that ends by itself has listeners that fail as well.
func (s *Server) why(err error) error {
	select {
	case <-s.e.Server.StoppingNotify():
		return fmt.Errorf("%w, it seems: etcd at %s stopped by itself; the reason is in %s", ErrOut, s.cfg.Client, s.cfg.Log)
	default:
		return fmt.Errorf("etcd at %s: %w", s.cfg.Client, err)
	}
}

// HasLeader reports whether this member knows a leader.
func (s *Server) HasLeader() bool { return s.e.Server.Leader() != 0 }

// Leads reports that this member is the leader.
func (s *Server) Leads() bool { return s.e.Server.Leader() == s.e.Server.MemberID() }

// HandOver makes another voter the leader in place of this one.
func (s *Server) HandOver(ctx context.Context, id uint64) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return s.e.Server.MoveLeader(ctx, s.ID(), id)
}

// ID is the member's number.
func (s *Server) ID() uint64 { return uint64(s.e.Server.MemberID()) }

// Close ends the member. etcd gives its clients some seconds to finish, even if the member has stopped and can answer nothing.
// The next member need not wait for that, because it needs only the files and the ports.
func (s *Server) Close() {
	select {
	case <-s.e.Server.StoppingNotify():
	default:
		s.e.Close()
		return
	}
	<-s.e.Server.StopNotify()
	go s.e.Close()
	for _, l := range s.e.Clients {
		l.Close()
	}
	for _, l := range s.e.Peers {
		l.Close()
	}
}

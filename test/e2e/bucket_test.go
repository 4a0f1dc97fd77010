// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"context"
	"io"
	"log"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"tandem/internal/base/tier"
	"tandem/internal/services/archive"
)

const (
	bucketServer  = "127.0.0.1:8333"
	bucketAddress = "s3://backups/plant?endpoint=http://10.99.0.1:9000"
)

// line is the way from a lab's hosts to its S3 server. It can be slow, flaky or down, and lets nobody delete.
type line struct {
	proxy  *httputil.ReverseProxy
	inside http.RoundTripper // reaches the server itself

	delay, rate      atomic.Int64 // the round trip, and bytes a second in each direction or 0
	down, flaky      atomic.Bool
	barred           atomic.Value // the address of a host whose uploads are refused
	requests, bytes  atomic.Int64
	deletes          atomic.Int64 // that were refused
	saved            atomic.Int64 // the end of the newest segment that has arrived, in Unix milliseconds
	downloaded       atomic.Int64
	uplink, downlink direction
}

func (s *line) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	time.Sleep(time.Duration(s.delay.Load()))
	if s.requests.Add(1); r.Method == http.MethodDelete {
		s.deletes.Add(1)
		w.WriteHeader(http.StatusForbidden)
		return
	}
	host, _, _ := net.SplitHostPort(r.RemoteAddr)
	switch dice := rand.N(10); {
	case r.Method == http.MethodPut && s.barred.Load() == host:
		w.WriteHeader(http.StatusForbidden)
		return
	case s.flaky.Load() && dice == 0:
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	case s.flaky.Load() && dice == 1:
		w = brokenAnswer{w}
	}
	r.Body = slowBody{r.Body, s}
	if s.down.Load() {
		panic(http.ErrAbortHandler)
	}
	s.proxy.ServeHTTP(slowAnswer{w, s}, r)
	if segment, is := archive.ParseSegment(path.Base(r.URL.Path)); is && r.Method == http.MethodPut {
		s.saved.Store(int64(segment.Until))
	}
}

// brokenAnswer ends its connection in the body.
type brokenAnswer struct{ http.ResponseWriter }

func (b brokenAnswer) Write(p []byte) (int, error) {
	_, _ = b.ResponseWriter.Write(p[:len(p)/2])
	_ = http.NewResponseController(b.ResponseWriter).Flush()
	panic(http.ErrAbortHandler)
}

type slowBody struct {
	io.ReadCloser
	*line
}

func (b slowBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if b.bytes.Add(int64(n)); b.down.Load() {
		return 0, io.ErrUnexpectedEOF
	}
	b.uplink.carry(n, b.rate.Load())
	return n, err
}

type slowAnswer struct {
	http.ResponseWriter
	*line
}

func (a slowAnswer) Write(p []byte) (int, error) {
	a.downloaded.Add(int64(len(p)))
	a.downlink.carry(len(p), a.rate.Load())
	return a.ResponseWriter.Write(p)
}

// direction is one half of a line.
type direction struct {
	mu   sync.Mutex
	free time.Time
}

// carry waits until some bytes have had their turn. It makes up for a sleep that has ended late.
func (d *direction) carry(bytes int, rate int64) {
	if rate == 0 {
		return
	}
	d.mu.Lock()
	wait := max(time.Until(d.free), -2*time.Millisecond) + time.Duration(int64(bytes)*int64(time.Second)/rate)
	d.free = time.Now().Add(wait)
	d.mu.Unlock()
	time.Sleep(wait)
}

// becomeRemote gives the line 100 Mbit/s and a round trip of 50 ms.
func (s *line) becomeRemote() {
	s.rate.Store(100e6 / 8)
	s.delay.Store(int64(50 * time.Millisecond))
}

// needsS3 skips a trial unless SeaweedFS is there, and gives tandem's commands its credentials.
func needsS3(t *testing.T) {
	t.Helper()
	tier.Trial(t)
	tier.Input(t, "TANDEM_WEED")
	t.Setenv("AWS_ACCESS_KEY_ID", "plant")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "a secret of the trial")
}

// inWorld returns a command that runs in the lab's world.
func (l *lab) inWorld(command ...string) *exec.Cmd {
	return exec.Command("ip", append([]string{"netns", "exec", l.ns(labWorld)}, command...)...)
}

// serveBucket starts SeaweedFS in the lab's world, and offers it at bucketAddress. Only one can run on a machine, because
// it has sockets with fixed names in /tmp.
func (l *lab) serveBucket() *line {
	l.t.Helper()
	return l.serveS3(l.inWorld(os.Getenv("TANDEM_WEED"), "server", "-s3", "-ip", "127.0.0.1", "-dir", l.path("s3"),
		"-filer.localSocket", l.path("filer.sock"), "-s3.localSocket", l.path("s3.sock"), "-master.volumeSizeLimitMB", "1024", "-volume.max", "64"))
}

// serveMinIO is serveBucket for MinIO, in a region that the address does not name.
func (l *lab) serveMinIO() *line {
	l.t.Helper()
	return l.serveS3(l.inWorld("env", "HOME="+l.dir, "MINIO_ROOT_USER="+os.Getenv("AWS_ACCESS_KEY_ID"), "MINIO_ROOT_PASSWORD="+os.Getenv("AWS_SECRET_ACCESS_KEY"),
		"MINIO_SITE_REGION=eu-north-1", "MINIO_UPDATE=off", "MINIO_BROWSER=off", filepath.Join(os.Getenv("TANDEM_MINIO"), "minio"), "server", "--address", bucketServer, l.path("s3")))
}

func (l *lab) serveS3(server *exec.Cmd) *line {
	l.t.Helper()
	l.must(os.Mkdir(l.path("s3"), 0o700))
	server.Stderr, server.Dir = must(os.Create(l.path("s3.log"))), l.path("s3")
	l.must(server.Start())
	go func() { _ = server.Wait() }()
	inside := &http.Transport{MaxIdleConnsPerHost: 32, DialContext: func(_ context.Context, _, address string) (net.Conn, error) { return l.dial(address) }}
	admin := s3Client(inside)
	l.until("the S3 server", 3*time.Minute, func() bool { return admin.MakeBucket(l.t.Context(), "backups", minio.MakeBucketOptions{}) == nil })

	s := &line{inside: inside, proxy: httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: bucketServer})}
	s.proxy.Transport, s.proxy.ErrorLog = inside, log.New(io.Discard, "", 0)
	var ln net.Listener
	l.must(l.inside(labWorld, func() (err error) { ln, err = net.Listen("tcp", "10.99.0.1:9000"); return err }))
	l.t.Cleanup(func() { _ = ln.Close() })
	go func() { _ = http.Serve(ln, s) }()
	return s
}

// s3Client returns a client with the credentials that the environment has now.
func s3Client(inside http.RoundTripper) *minio.Client {
	creds := credentials.NewStaticV4(os.Getenv("AWS_ACCESS_KEY_ID"), os.Getenv("AWS_SECRET_ACCESS_KEY"), "")
	return must(minio.New(bucketServer, &minio.Options{Creds: creds, Transport: inside, MaxRetries: 1, Region: "eu-north-1"}))
}

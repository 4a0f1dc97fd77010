// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package archive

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
	"tandem/test/lab"
)

const (
	bucketServer  = "127.0.0.1:8333"
	bucketAddress = "s3://backups/plant?endpoint=http://10.99.0.1:9000"
)

// s3Link is the way from a lab's hosts to its S3 server. It can be slow, flaky or down, and lets nobody delete.
type s3Link struct {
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

func (s *s3Link) ServeHTTP(w http.ResponseWriter, r *http.Request) {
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
	*s3Link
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
	*s3Link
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
func (s *s3Link) becomeRemote() {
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

// serveBucket starts SeaweedFS in the lab's world, and offers it at bucketAddress. Only one can run on a machine, because
// it has sockets with fixed names in /tmp.
func serveBucket(l *lab.Lab) *s3Link {
	l.T.Helper()
	return serveS3(l, l.InWorld(os.Getenv("TANDEM_WEED"), "server", "-s3", "-ip", "127.0.0.1", "-dir", l.Path("s3"),
		"-filer.localSocket", l.Path("filer.sock"), "-s3.localSocket", l.Path("s3.sock"), "-master.volumeSizeLimitMB", "1024", "-volume.max", "64"))
}

// serveMinIO is serveBucket for MinIO, in a region that the address does not name.
func serveMinIO(l *lab.Lab) *s3Link {
	l.T.Helper()
	return serveS3(l, l.InWorld("env", "HOME="+l.Dir, "MINIO_ROOT_USER="+os.Getenv("AWS_ACCESS_KEY_ID"), "MINIO_ROOT_PASSWORD="+os.Getenv("AWS_SECRET_ACCESS_KEY"),
		"MINIO_SITE_REGION=eu-north-1", "MINIO_UPDATE=off", "MINIO_BROWSER=off", filepath.Join(os.Getenv("TANDEM_MINIO"), "minio"), "server", "--address", bucketServer, l.Path("s3")))
}

func serveS3(l *lab.Lab, server *exec.Cmd) *s3Link {
	l.T.Helper()
	l.Must(os.Mkdir(l.Path("s3"), 0o700))
	server.Stderr, server.Dir = lab.Must(os.Create(l.Path("s3.log"))), l.Path("s3")
	l.Must(server.Start())
	go func() { _ = server.Wait() }()
	inside := &http.Transport{MaxIdleConnsPerHost: 32, DialContext: func(_ context.Context, _, address string) (net.Conn, error) { return l.Dial(address) }}
	admin := s3Client(inside)
	l.Until("the S3 server", 3*time.Minute, func() bool { return admin.MakeBucket(l.T.Context(), "backups", minio.MakeBucketOptions{}) == nil })

	s := &s3Link{inside: inside, proxy: httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: bucketServer})}
	s.proxy.Transport, s.proxy.ErrorLog = inside, log.New(io.Discard, "", 0)
	var ln net.Listener
	l.Must(l.Inside(lab.World, func() (err error) { ln, err = net.Listen("tcp", "10.99.0.1:9000"); return err }))
	l.T.Cleanup(func() { _ = ln.Close() })
	go func() { _ = http.Serve(ln, s) }()
	return s
}

// s3Client returns a client with the credentials that the environment has now.
func s3Client(inside http.RoundTripper) *minio.Client {
	creds := credentials.NewStaticV4(os.Getenv("AWS_ACCESS_KEY_ID"), os.Getenv("AWS_SECRET_ACCESS_KEY"), "")
	return lab.Must(minio.New(bucketServer, &minio.Options{Creds: creds, Transport: inside, MaxRetries: 1, Region: "eu-north-1"}))
}

// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// serveS3 returns a bucket at a server which lets nobody ask for its location, as under the manual's policy.
func serveS3(t *testing.T, handle http.HandlerFunc) (*httptest.Server, Place) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat)); r.URL.Query().Has("location") {
			w.WriteHeader(http.StatusForbidden)
		} else {
			handle(w, r)
		}
	}))
	t.Cleanup(server.Close)
	return server, Place{Address: "s3://bucket?endpoint=http://" + server.Listener.Addr().String(), Credentials: Credentials{"id", "secret"}, Proxy: NoProxy}
}

func getFrom(t *testing.T, p Place, offset, length int64) (string, error) {
	b, err := OpenBucket(p)
	if err != nil {
		t.Fatal(err)
	}
	got, err := b.Get(t.Context(), "object", offset, length)
	return string(got), err
}

// A download outlasts a busy server and connections that break, and gets no byte twice.
func TestBrokenDownloads(t *testing.T) {
	const content = "abcdefghijkl"
	var requests, sent atomic.Int64
	server, p := serveS3(t, func(w http.ResponseWriter, r *http.Request) {
		if requests.Add(1) <= 4 {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		whole := httptest.NewRecorder()
		http.ServeContent(whole, r, "", time.Now(), strings.NewReader(content))
		maps.Copy(w.Header(), whole.Header())
		w.WriteHeader(whole.Code)
		n, _ := w.Write(whole.Body.Next(5))
		sent.Add(int64(n))
	})
	server.Start()
	all, err := getFrom(t, p, 0, 0)
	part, again := getFrom(t, p, 2, 7)
	if all != content || part != content[2:9] || sent.Load() != 12+7 || err != nil || again != nil {
		t.Errorf("%d bytes gave %q and %q: %v, %v", sent.Load(), all, part, err, again)
	}
}

// The client follows Amazon's redirect to the bucket's region.
func TestOtherRegion(t *testing.T) {
	server, p := serveS3(t, func(w http.ResponseWriter, r *http.Request) {
		if !strings.Contains(r.Header.Get("Authorization"), "/eu-north-1/") {
			w.Header().Set("X-Amz-Bucket-Region", "eu-north-1")
			w.WriteHeader(http.StatusMovedPermanently)
		}
		_, _ = io.WriteString(w, "<Error><Code>PermanentRedirect</Code></Error>")
	})
	server.Start()
	if _, err := getFrom(t, p, 0, 0); err != nil {
		t.Error(err)
	}
}

// A server with a private CA is refused with the remedy, and is trusted once the CA is given.
func TestPrivateCA(t *testing.T) {
	server, p := serveS3(t, func(http.ResponseWriter, *http.Request) {})
	server.StartTLS()
	p.Address = "s3://bucket?endpoint=" + server.URL
	_, without := getFrom(t, p, 0, 0)
	p.CA = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	if _, with := getFrom(t, p, 0, 0); !errors.Is(without, ErrUntrusted) || with != nil {
		t.Errorf("without the CA: %v; with it: %v", without, with)
	}
}

// Requests go to the archive's proxy, with its password.
func TestProxy(t *testing.T) {
	target, p := serveS3(t, func(http.ResponseWriter, *http.Request) {})
	proxy, _ := serveS3(t, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, r.Header.Get("Proxy-Authorization"))
	})
	target.Start()
	proxy.Start()
	p.Proxy = "http://a:b@" + proxy.Listener.Addr().String()
	if got, err := getFrom(t, p, 0, 0); got != "Basic YTpi" {
		t.Errorf("the answer is %q, %v", got, err)
	}
}

// A limited line takes the simulated time that its rate asks for.
func TestRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours, theirs := net.Pipe()
		defer ours.Close()
		go func() { _, _ = io.Copy(io.Discard, theirs) }()
		began := time.Now()
		if _, err := (pacedConn{Conn: ours, up: newPace(burst)}).Write(make([]byte, 101*burst)); err != nil || time.Since(began) != 100*time.Second {
			t.Errorf("it took %v: %v", time.Since(began), err)
		}
	})
}

// An earlier view has the versions that were current, also if its listing breaks among those of one object.
func TestEarlierVersions(t *testing.T) {
	entry := func(kind, key string, year int) string {
		return fmt.Sprintf("<%s><Key>%s</Key><VersionId>%d</VersionId><LastModified>%[3]d-01-01T00:00:00Z</LastModified></%[1]s>", kind, key, year)
	}
	server, p := serveS3(t, func(w http.ResponseWriter, r *http.Request) {
		page := entry("DeleteMarker", "object", 2024)
		switch query := r.URL.Query(); {
		case query.Has("versionId"):
			_, _ = io.WriteString(w, query.Get("versionId"))
			return
		case query.Has("version-id-marker"):
			panic(http.ErrAbortHandler)
		case query.Get("key-marker") == "gone" || query.Get("prefix") == "object":
			page += "<IsTruncated>false</IsTruncated>" + entry("Version", "object", 2023) + entry("Version", "object", 2021) + entry("Version", "object", 2020) + entry("Version", "young", 2023)
		default:
			page = "<IsTruncated>true</IsTruncated><NextKeyMarker>object</NextKeyMarker><NextVersionIdMarker>2024</NextVersionIdMarker>" +
				entry("DeleteMarker", "gone", 2021) + entry("Version", "gone", 2020) + page
		}
		_, _ = io.WriteString(w, "<ListVersionsResult>"+page+"</ListVersionsResult>")
	})
	server.Start()
	p.AsOf = time.Date(2022, 1, 1, 0, 0, 0, 0, time.UTC)
	got, err := getFrom(t, p, 0, 0)
	b, _ := OpenBucket(p)
	var names []string
	err = cmp.Or(err, b.List(t.Context(), "", "", func(o Object) bool { names = append(names, o.Name); return true }))
	if err != nil || got != "2021" || !slices.Equal(names, []string{"object"}) {
		t.Errorf("it lists %v, and reads the version %q: %v", names, got, err)
	}
}

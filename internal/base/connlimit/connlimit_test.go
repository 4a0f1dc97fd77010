// SPDX-License-Identifier: Apache-2.0

package connlimit

import (
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"time"
)

const limit = 8

// serve starts a server whose route /stream answers with "a", and with "b" once finish is closed.
func serve(t *testing.T, http2 bool, finish <-chan struct{}) *httptest.Server {
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		release, err := Hold(r)
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		defer release()
		fmt.Fprint(w, "a")
		if r.URL.Path == "/stream" {
			http.NewResponseController(w).Flush()
			select {
			case <-finish:
			case <-r.Context().Done():
			}
			fmt.Fprint(w, "b")
		}
	}))
	s.EnableHTTP2, s.Config.ErrorLog = http2, log.New(io.Discard, "", 0)
	Apply(s.Config, limit)
	s.StartTLS()
	t.Cleanup(s.Close)
	return s
}

func get(t *testing.T, s *httptest.Server, path string, want int) io.Reader {
	t.Helper()
	resp, err := s.Client().Get(s.URL + path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { resp.Body.Close() })
	if resp.StatusCode != want {
		t.Fatalf("%s: %s, want %d", path, resp.Status, want)
	}
	return resp.Body
}

func forEachProtocol(t *testing.T, test func(t *testing.T, http2 bool)) {
	t.Run("HTTP1", func(t *testing.T) { test(t, false) })
	t.Run("HTTP2", func(t *testing.T) { test(t, true) })
}

// Idle connections give way to new ones, the oldest first, and a request that is held outlasts them all.
func TestIdleConnectionsGiveWay(t *testing.T) {
	forEachProtocol(t, func(t *testing.T, http2 bool) {
		finish := make(chan struct{})
		s := serve(t, http2, finish)
		stream := get(t, s, "/stream", http.StatusOK)
		var idle []net.Conn
		for range 3 * limit {
			c, err := net.Dial("tcp", s.Listener.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			idle = append(idle, c)
		}
		for i, c := range idle[:len(idle)-(limit-1)] {
			_ = c.SetReadDeadline(time.Now().Add(5 * time.Minute))
			if _, err := c.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
				t.Fatalf("connection %d is still open: %v", i, err)
			}
		}
		get(t, s, "/", http.StatusOK)
		close(finish)
		if text, err := io.ReadAll(stream); string(text) != "ab" {
			t.Errorf("the stream gave %q, %v", text, err)
		}
	})
}

// One request more than the limit is refused, and there is room again when the others have ended.
func TestTooManyRequestsAreRefused(t *testing.T) {
	forEachProtocol(t, func(t *testing.T, http2 bool) {
		finish := make(chan struct{})
		s := serve(t, http2, finish)
		var streams []io.Reader
		for range limit / 2 {
			streams = append(streams, get(t, s, "/stream", http.StatusOK))
		}
		get(t, s, "/", http.StatusServiceUnavailable)
		close(finish)
		if _, err := io.Copy(io.Discard, io.MultiReader(streams...)); err != nil {
			t.Fatal(err)
		}
		get(t, s, "/", http.StatusOK)
	})
}

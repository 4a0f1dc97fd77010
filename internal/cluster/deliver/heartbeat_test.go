// SPDX-License-Identifier: Apache-2.0

package deliver

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"tandem/client"
)

// A heartbeat counts as delivered only if the service knows its URL, and no error shows that URL.
func TestHeartbeat(t *testing.T) {
	mux := http.NewServeMux()
	answer := func(path, body string) {
		mux.HandleFunc("GET "+path, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, body) })
	}
	answer("/secret", "OK")
	answer("/secret/often", "OK (rate limited)")
	answer("/secret/deleted", "OK (not found)")
	mux.Handle("/secret/login", http.RedirectHandler("/secret", http.StatusFound))
	mux.HandleFunc("GET /api/push/secret", func(w http.ResponseWriter, r *http.Request) {
		if r.URL.RawQuery != "status=up&msg=OK&ping=" {
			w.WriteHeader(http.StatusBadRequest)
		}
	})
	server := httptest.NewServer(mux)
	check := func(path string, delivered bool) {
		err := Send(t.Context(), client.NotifyTarget{Heartbeat: server.URL + path}, sample)
		if (err == nil) != delivered || err != nil && strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %v", path, err)
		}
	}
	for path, delivered := range map[string]bool{"/secret": true, "/secret/often": true, "/api/push/secret?status=up&msg=OK&ping=": true,
		"/secret/deleted": false, "/secret/login": false, "/api/push/secret-of-none": false} {
		check(path, delivered)
	}
	server.Close()
	check("/secret", false)
}

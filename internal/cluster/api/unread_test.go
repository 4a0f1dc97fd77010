// SPDX-License-Identifier: Apache-2.0

package api

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"tandem/client"
)

// A daemon that has not read the tokens yet admits nobody, and logs nobody out.
func TestTokensUnread(t *testing.T) {
	unread := true
	h := New(nil, http.NotFoundHandler(), func(string) (client.Token, bool) { return client.Token{}, false }, nil).Awaiting(func() bool { return unread }).Remote()
	ask := func(path string) *httptest.ResponseRecorder {
		w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, nil)
		r.AddCookie(cookie(tokenPrefix+"id.secret", 0))
		h.ServeHTTP(w, r)
		return w
	}
	for _, path := range []string{sessionPath, "/v1/vms"} {
		if w := ask(path); w.Code != http.StatusServiceUnavailable || w.Header().Get("Set-Cookie") != "" {
			t.Errorf("%s: the answer is %d with %v", path, w.Code, w.Header())
		}
	}
	if unread = false; ask(sessionPath).Code != http.StatusUnauthorized {
		t.Error("once the tokens are read, a wrong one is not called wrong")
	}
}

// SPDX-License-Identifier: Apache-2.0

package web

import (
	"net/http/httptest"
	"strings"
	"testing"
)

// The dashboard serves the manual, its runbooks and its search under the same policy as its own pages.
func TestManual(t *testing.T) {
	handler := Handler()
	for path, want := range map[string]string{"/manual/": "The tandem manual", "/manual/reference/conditions.html": `id="check-failing"`, "/manual/sections.js": "witness"} {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
		if !strings.Contains(w.Body.String(), want) || w.Header().Get("Content-Type") == "" || w.Header().Get("Content-Security-Policy") == "" {
			t.Errorf("%s: status %d, headers %v, and no %q", path, w.Code, w.Header(), want)
		}
	}
}

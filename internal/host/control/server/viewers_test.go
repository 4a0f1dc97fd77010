// SPDX-License-Identifier: Apache-2.0

package server

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
)

// A primary that hands over hangs up on its viewers, and tells new ones to try again.
func TestViewersAreSentAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var v viewers
		near, far := net.Pipe()
		go v.track(func(c io.ReadWriteCloser) { _, _ = io.Copy(io.Discard, c) })(near)
		synctest.Wait()
		v.setShut(true)
		if _, err := far.Write([]byte("key")); err == nil {
			t.Error("the old primary takes a key")
		}
		if w := httptest.NewRecorder(); v.admit(w) || w.Code != http.StatusServiceUnavailable {
			t.Errorf("a new viewer gets %d", w.Code)
		}
		if v.setShut(false); !v.admit(httptest.NewRecorder()) {
			t.Error("nobody is admitted after a handover has failed")
		}
	})
}

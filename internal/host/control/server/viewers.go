// SPDX-License-Identifier: Apache-2.0

package server

import (
	"errors"
	"io"
	"net/http"
	"sync"
)

// viewers are the connections to a copy's console and screen. A primary that hands over lives on for a moment, and would
// swallow what they type. So it sends them away at once, and they dial the new primary.
type viewers struct {
	mu    sync.Mutex
	conns map[io.Closer]bool
	shut  bool
}

// admit reports whether a viewer is welcome, and answers its request if not.
func (v *viewers) admit(w http.ResponseWriter) bool {
	v.mu.Lock()
	shut := v.shut
	v.mu.Unlock()
	if shut {
		answer(w, http.StatusServiceUnavailable, errors.New("this copy is no longer the primary: try again"))
	}
	return !shut
}

// track makes run end when the viewers are sent away.
func (v *viewers) track(run func(io.ReadWriteCloser)) func(io.ReadWriteCloser) {
	return func(conn io.ReadWriteCloser) {
		v.mu.Lock()
		if v.conns == nil {
			v.conns = map[io.Closer]bool{}
		}
		if v.conns[conn] = true; v.shut {
			conn.Close()
		}
		v.mu.Unlock()
		run(conn)
		v.mu.Lock()
		defer v.mu.Unlock()
		delete(v.conns, conn)
	}
}

// setShut sends the viewers away, or admits them again after a handover that has failed.
func (v *viewers) setShut(shut bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if shut && !v.shut {
		for conn := range v.conns {
			conn.Close()
		}
	}
	v.shut = shut
}

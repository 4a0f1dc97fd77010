// SPDX-License-Identifier: Apache-2.0

package api

import (
	"net/http"

	"tandem/internal/base/connlimit"
)

// MaxConnections is how many connections the API keeps on its socket, and on its address. Half as many requests may be in progress.
const MaxConnections = 1024

// Holding keeps a full server from closing the connections of the requests that h is answering.
func Holding(h http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		release, err := connlimit.Hold(r)
		if err != nil {
			Tell(w, Fail(http.StatusServiceUnavailable, err))
			return
		}
		defer release()
		h.ServeHTTP(w, r)
	}
}

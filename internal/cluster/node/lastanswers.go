// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"net/http"
	"sync"
	"time"
)

// A request can end a run of the daemon: the host leaves its cluster, or it fails to continue alone. Package http sends the
// answer only after the handler has returned, so the servers must wait for it before they close their connections.

// answerTime is how long a run that ends by itself waits for open requests.
const answerTime = 2 * time.Second

// finishAnswers stops servers from accepting requests, and waits until the open ones are answered.
func finishAnswers(servers ...*http.Server) {
	ctx, cancel := context.WithTimeout(context.Background(), answerTime)
	defer cancel()
	var all sync.WaitGroup
	for _, s := range servers {
		all.Go(func() { _ = s.Shutdown(ctx) }) // the caller closes what remains
	}
	all.Wait()
}

// readsUntil cancels GET requests when ending is done, because streams and waits would use up the answerTime.
func readsUntil(ending context.Context, h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			ctx, cancel := context.WithCancel(r.Context())
			defer cancel()
			defer context.AfterFunc(ending, cancel)()
			r = r.WithContext(ctx)
		}
		h.ServeHTTP(w, r)
	})
}

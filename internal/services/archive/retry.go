// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/minio/minio-go/v7"
)

const (
	// retryTime is how long a request is repeated that makes no progress.
	retryTime = 10 * time.Minute
	// ShortRetry replaces it until the server has answered once, because the address may be wrong. It also suits a caller that
	// reports trouble and tries again by itself.
	ShortRetry = 3 * time.Second
	// attemptTime ends an attempt that only trickles.
	attemptTime = time.Hour
)

type retryKey struct{}

// RetryFor shortens the time for which the requests of a context are repeated.
func RetryFor(ctx context.Context, d time.Duration) context.Context {
	return context.WithValue(ctx, retryKey{}, d)
}

// retry repeats a request while its errors may pass. The request reports whether it has come further than before.
func (s *s3) retry(ctx context.Context, request func(context.Context, minio.Core) (progress bool, err error)) error {
	const shortest, longest = 100 * time.Millisecond, 15 * time.Second
	for since, pause := time.Now(), shortest; ; pause = min(2*pause, longest) {
		within, cancel := context.WithTimeout(ctx, attemptTime)
		used := s.region.Load()
		progress, err := request(within, used.client)
		if cancel(); progress {
			since, pause = time.Now(), shortest
		}
		answer := minio.ToErrorResponse(err)
		if err == nil || progress || answer.StatusCode != 0 {
			s.reached.Store(true)
		}
		if err == nil || !s.redirect(used, answer) && !mayPass(err) || time.Since(since) > s.retryTime(ctx) {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(pause/2 + rand.N(pause/2)):
		}
	}
}

func (s *s3) retryTime(ctx context.Context) time.Duration {
	if !s.reached.Load() {
		return ShortRetry
	}
	d, _ := ctx.Value(retryKey{}).(time.Duration)
	return cmp.Or(d, retryTime)
}

// mayPass reports whether an error is one of the line, or of a busy server.
func mayPass(err error) bool {
	switch answer := minio.ToErrorResponse(err); answer.StatusCode {
	case 0:
		return !errors.As(err, new(*tls.CertificateVerificationError))
	case http.StatusRequestTimeout, http.StatusConflict, http.StatusTooManyRequests:
		return true
	case http.StatusNotImplemented, http.StatusInsufficientStorage:
		return false
	default:
		return answer.StatusCode >= http.StatusInternalServerError || answer.Code == "RequestTimeout" || answer.Code == "IncompleteBody"
	}
}

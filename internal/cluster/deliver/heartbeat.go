// SPDX-License-Identifier: Apache-2.0

package deliver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
)

// unknownCheck is what Healthchecks.io answers, with the status 200, to a UUID that it does not know.
const unknownCheck = "OK (not found)"

// sendHeartbeat requests the URL as it was given, because Uptime Kuma takes its parameters from there.
func sendHeartbeat(ctx context.Context, server *url.URL) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, server.String(), nil)
	if err != nil {
		return errors.New("the heartbeat's address is not valid")
	}
	req.Close = true
	resp, err := sender.Do(req)
	if err != nil {
		return cmp.Or(errors.Unwrap(err), err) // without the URL
	}
	defer resp.Body.Close()
	if resp.StatusCode/100 != 2 {
		return fmt.Errorf("the service answered %d %s", resp.StatusCode, http.StatusText(resp.StatusCode))
	}
	if body, _ := io.ReadAll(io.LimitReader(resp.Body, int64(len(unknownCheck)))); string(body) == unknownCheck {
		return errors.New("the service has no check with this URL")
	}
	return nil
}

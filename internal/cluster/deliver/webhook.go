// SPDX-License-Identifier: Apache-2.0

package deliver

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strings"
	"sync/atomic"

	"tandem/client"
	"tandem/internal/cluster/notify"
)

// sender follows no redirect, because the page that it leads to, such as a login form, would count as a success.
var sender = http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}

func post(ctx context.Context, server *url.URL, format client.WebhookFormat, m notify.Message) error {
	p, err := formats[format](m)
	if err != nil {
		return err
	}
	var written atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteRequest: func(i httptrace.WroteRequestInfo) { written.Store(i.Err == nil) }})
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, withQuery(*server, p.query), bytes.NewReader(p.body))
	if err != nil {
		return errors.New("the webhook's address is not valid")
	}
	req.Header, req.Close = p.header, true
	resp, err := sender.Do(req)
	if err != nil && ctx.Err() != nil && written.Load() {
		return ErrUnconfirmed
	}
	if err != nil {
		return cmp.Or(errors.Unwrap(err), err) // without the URL
	}
	defer resp.Body.Close()
	if resp.StatusCode/100 != 2 {
		return fmt.Errorf("the webhook answered %d %s", resp.StatusCode, http.StatusText(resp.StatusCode))
	}
	return nil
}

// withQuery appends the parameters that a URL lacks. It leaves the others as they are written, because they may be signed.
func withQuery(u url.URL, query url.Values) string {
	for key := range u.Query() {
		query.Del(key)
	}
	if len(query) > 0 {
		u.RawQuery = strings.TrimPrefix(u.RawQuery+"&"+query.Encode(), "&")
	}
	return u.String()
}

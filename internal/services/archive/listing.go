// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"bytes"
	"context"
	"encoding/xml"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strings"
)

// An object that a listing leaves out looks like one that does not exist, and pruning would delete what it needs. So each page of S3
// must be the answer to its request, and pruning also wants proof that a listing has not ended early.

// maxPage bounds one answer to a request for a listing.
const maxPage = 32 << 20

var errNoListing = errors.New("the answer is not a listing of the bucket: check the endpoint, and any proxy on the way")

// pageChecker refuses the pages of listings that the S3 client would take for empty ones, such as a proxy's notice.
type pageChecker struct{ http.RoundTripper }

func (c pageChecker) RoundTrip(q *http.Request) (*http.Response, error) {
	answer, err := c.RoundTripper.RoundTrip(q)
	query := q.URL.Query()
	if err != nil || answer.StatusCode != http.StatusOK || !query.Has("list-type") && !query.Has("versions") {
		return answer, err
	}
	page, err := io.ReadAll(io.LimitReader(answer.Body, maxPage))
	if err = errors.Join(err, answer.Body.Close()); err != nil {
		return nil, err
	}
	if !isPageOf(page, query.Get("prefix")) {
		return nil, errNoListing
	}
	answer.Body = io.NopCloser(bytes.NewReader(page))
	return answer, nil
}

// isPageOf reports whether a page belongs to the listing of a prefix, and says whether it is the last one.
func isPageOf(page []byte, prefix string) bool {
	var head struct {
		XMLName     xml.Name
		Prefix      string
		IsTruncated *bool
	}
	if xml.Unmarshal(page, &head) != nil || !strings.HasPrefix(head.XMLName.Local, "List") || head.IsTruncated == nil {
		return false
	}
	decoded, _ := url.QueryUnescape(head.Prefix) // not every server encodes it, or repeats it at all
	return head.Prefix == "" || head.Prefix == prefix || decoded == prefix
}

// ErrListing is the error of a pruning that has deleted nothing, because it may not have seen all objects.
var ErrListing = errors.New("the storage's listing is incomplete, so nothing was deleted: check the storage, and any proxy on the way")

// provenBucket lists the bases and the log of a history as a part of the whole history. The packs come after both, so a listing that
// has reached another directory has not ended early.
type provenBucket struct {
	Bucket
	history string
}

// proven returns the same history, whose listings of the bases and of the log fail with ErrListing unless they are whole.
func (h History) proven() *History {
	a := *h.Archive
	a.bucket, h.Archive = provenBucket{a.bucket, h.dir}, &a
	return &h
}

func (b provenBucket) List(ctx context.Context, dir, after string, each func(Object) bool) error {
	part := strings.TrimPrefix(dir, b.history)
	if part != basesDir && part != logDir {
		return b.Bucket.List(ctx, dir, after, each)
	}
	whole := false
	err := b.Bucket.List(ctx, b.history, part+after, func(o Object) bool {
		name, inside := strings.CutPrefix(o.Name, part)
		if !inside && o.Name < part { // the server has ignored where to begin
			return true
		}
		o.Name = name
		whole = !inside || !each(o)
		return !whole
	})
	if err == nil && !whole {
		return ErrListing
	}
	return err
}

// confirmListing lists the bases and the runs again. Pruning acts only on what two listings agree on.
func (p *pruner) confirmListing(ctx context.Context) error {
	again, err := p.readTree(ctx)
	if err != nil {
		return err
	}
	known := map[string]bool{}
	for _, b := range p.tree.bases {
		known[b.name()] = true
	}
	for _, b := range again.bases {
		if !known[b.name()] && b.uploaded < before(p.now, slack) {
			return ErrListing
		}
	}
	for run, n := range again.runs {
		if _, had := p.tree.runs[run]; !had && n.uploaded < before(p.now, slack) {
			return ErrListing
		}
	}
	return nil
}

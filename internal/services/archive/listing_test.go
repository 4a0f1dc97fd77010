// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"
)

// Only a page that answers the request, and says whether more follow, is a listing.
func TestForeignPages(t *testing.T) {
	for page, want := range map[string]bool{
		"<html><body>Please log in</body></html>": false,
		"<ListBucketResult></ListBucketResult>":   false,
		"":                                        false,
		"<ListBucketResult><Prefix>other/</Prefix><IsTruncated>false</IsTruncated></ListBucketResult>": false,
		"<ListBucketResult><Prefix>vm%2F</Prefix><IsTruncated>false</IsTruncated></ListBucketResult>":  true,
	} {
		server, p := serveS3(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, page) })
		server.Start()
		b, err := OpenBucket(p)
		if err != nil {
			t.Fatal(err)
		}
		b.(*s3).reached.Store(true)
		if err := b.List(RetryFor(t.Context(), time.Nanosecond), "vm/", "", func(Object) bool { return true }); (err == nil) != want {
			t.Errorf("%q: %v", page, err)
		}
	}
}

// forgetful is a storage whose listings leave out some objects, and report no error.
type forgetful struct {
	access
	omits func(name string) bool
}

func (f forgetful) List(ctx context.Context, dir, after string, each func(Object) bool) error {
	return f.access.List(ctx, dir, after, func(o Object) bool { return f.omits(dir+o.Name) || each(o) })
}

// Whatever a listing leaves out, pruning deletes nothing that a moment needs.
func TestPruningNeedsWholeListing(t *testing.T) {
	isBase := func(name string) bool { return strings.Contains(name, "/"+basesDir) }
	for fault, omits := range map[string]func(newest string, seen map[string]int, name string) bool{
		"no base":       func(_ string, _ map[string]int, name string) bool { return isBase(name) },
		"it ends early": func(newest string, _ map[string]int, name string) bool { return name >= newest },
		"a gap, once":   func(newest string, seen map[string]int, name string) bool { return name == newest && seen[name] == 1 },
	} {
		w := newWorld(t, 1)
		g := w.newGuest(1)
		var last fact
		for range 3 {
			last = g.takeBase()
			w.now += 10 * day
		}
		newest, seen, had := lastOf(w.names(basesDir)), map[string]int{}, len(w.objects)
		h := New(forgetful{access{w, false}, func(name string) bool { seen[name]++; return omits(newest, seen, name) }}, Key{}).Of("db")
		if _, err := h.Prune(t.Context(), usual, TimeOf(w.now)); err != nil && !errors.Is(err, ErrListing) || len(w.objects) != had {
			t.Errorf("%s: %d of %d objects are left: %v", fault, len(w.objects), had, err)
		}
		if done, err := w.prune(usual); err != nil || done.Bases != 2 || w.restore(last) != nil {
			t.Errorf("%s: a sound listing prunes %+v: %v", fault, done, err)
		}
	}
}

// A multipart base counts as new whatever its date, and no earlier view has it. A pack that a tool has copied in parts stays readable.
func TestMultipartObjects(t *testing.T) {
	const md5 = "0123456789abcdef0123456789abcdef"
	server, p := serveS3(t, func(w http.ResponseWriter, r *http.Request) {
		root, kind, page := "ListBucketResult", "Contents", ""
		if r.URL.Query().Has("versions") {
			root, kind = "ListVersionsResult", "Version"
		}
		for size, o := range [][2]string{{"bases/forged", "-1"}, {"bases/real", ""}, {"packs/a", "-2"}, {"packs/a", ""}, {"packs/copied", "-2"}} {
			page += fmt.Sprintf(`<%s><Key>vm/%s</Key><ETag>"%s%s"</ETag><Size>%d</Size><LastModified>2020-01-01T00:00:00Z</LastModified></%[1]s>`, kind, o[0], md5, o[1], size)
		}
		_, _ = fmt.Fprintf(w, "<%s><IsTruncated>false</IsTruncated>%s</%[1]s>", root, page)
	})
	server.Start()
	then := time.Date(2021, 1, 1, 0, 0, 0, 0, time.UTC)
	for asOf, want := range map[time.Time][]int64{{}: {1, 2, 3, 4}, then: {1, 3, 4}} {
		p.AsOf = asOf
		b, err := OpenBucket(p)
		if err != nil {
			t.Fatal(err)
		}
		var old []int64
		err = b.List(t.Context(), "vm/", "", func(o Object) bool {
			if o.Uploaded.Before(then) || !asOf.IsZero() {
				old = append(old, o.Size)
			}
			return true
		})
		if err != nil || !slices.Equal(old, want) {
			t.Errorf("as of %v, the old objects are %v: %v", asOf, old, err)
		}
	}
}

// An upload shows whether the bucket keeps versions.
func TestLacksVersioning(t *testing.T) {
	for version, want := range map[string]bool{"": true, "null": true, "3sL4kq": false} {
		server, p := serveS3(t, func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("X-Amz-Version-Id", version) })
		server.Start()
		a, err := At(p, NewKey().Text())
		if err != nil {
			t.Fatal(err)
		}
		if lacks, err := a.LacksVersioning(t.Context()); lacks != want || err != nil {
			t.Errorf("the version %q: %v, %v", version, lacks, err)
		}
	}
}

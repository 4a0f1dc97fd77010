// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

const amazon = "https://s3.amazonaws.com"

// s3 is a Bucket of an S3 server.
type s3 struct {
	host    string
	options minio.Options
	bucket  string
	prefix  string // empty, or ends with a slash

	region        atomic.Pointer[region]
	reached       atomic.Bool // the server has answered
	unconditional atomic.Bool // the server does not support If-None-Match
}

// region is a client for one region. Without a name, the client asks for the bucket's location.
type region struct {
	name   string
	client minio.Core
}

func openS3(p Place) (Bucket, error) {
	u, err := url.Parse(p.Address)
	if err != nil || u.User != nil || u.Fragment != "" || s3utils.CheckValidBucketName(u.Host) != nil {
		return nil, errors.New("the address of an archive in S3 is s3://BUCKET/PREFIX, without credentials; add ?endpoint=https://HOST for a server that is not Amazon's")
	}
	query, err := url.ParseQuery(u.RawQuery)
	for key := range query {
		if key != "endpoint" && key != "region" {
			err = errors.New(key)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("the address has the unknown option %.40q: choose endpoint or region", err.Error())
	}
	endpoint, err := url.Parse(cmp.Or(query.Get("endpoint"), amazon))
	if err != nil || endpoint.Scheme != "https" && endpoint.Scheme != "http" || endpoint.Host == "" || endpoint.User != nil || strings.Trim(endpoint.Path, "/") != "" {
		return nil, errors.New("the endpoint must have the form https://HOST or https://HOST:PORT")
	}
	if p.ID == "" || p.Secret == "" {
		return nil, errors.New("S3 needs credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or put them into ~/.aws/credentials")
	}
	line, err := p.transport()
	if err != nil {
		return nil, err
	}
	s := &s3{host: endpoint.Host, bucket: u.Host, prefix: strings.TrimPrefix(strings.Trim(u.Path, "/")+"/", "/"),
		options: minio.Options{Creds: credentials.NewStaticV4(p.ID, p.Secret, ""), Secure: endpoint.Scheme == "https", Transport: pageChecker{line}, MaxRetries: 1}}
	if err = s.useRegion(query.Get("region")); p.AsOf.IsZero() {
		return s, err
	}
	return &earlier{s3: s, asOf: p.AsOf, versions: map[string]string{}}, err
}

func (s *s3) useRegion(name string) error {
	options := s.options
	options.Region = name
	c, err := minio.New(s.host, &options)
	if err == nil {
		s.region.Store(&region{name, minio.Core{Client: c}})
	}
	return err
}

// redirect changes to the region that a refusal names. So the credentials need no right to ask for the bucket's location.
func (s *s3) redirect(used *region, answer minio.ErrorResponse) bool {
	refused := answer.StatusCode >= http.StatusMovedPermanently && answer.StatusCode <= http.StatusForbidden
	return refused && answer.Region != "" && answer.Region != used.name && len(answer.Region) < 64 && s.useRegion(answer.Region) == nil
}

func putOptions() minio.PutObjectOptions {
	return minio.PutObjectOptions{SendContentMd5: true, DisableMultipart: true, DisableContentSha256: true} // Object Lock needs the MD5
}

func (s *s3) Put(ctx context.Context, name string, data []byte) error {
	opts := putOptions()
	conditional := !s.unconditional.Load()
	if conditional {
		opts.SetMatchETagExcept("*")
	}
	err := s.retry(ctx, func(ctx context.Context, c minio.Core) (bool, error) {
		_, err := c.Client.PutObject(ctx, s.bucket, s.prefix+name, bytes.NewReader(data), int64(len(data)), opts)
		return false, err
	})
	switch status := minio.ToErrorResponse(err).StatusCode; {
	case status == http.StatusPreconditionFailed:
		return nil
	case status == http.StatusNotImplemented && conditional:
		s.unconditional.Store(true)
		return s.Put(ctx, name, data)
	}
	return s.failed("write to", err)
}

func (s *s3) Get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	return s.getVersion(ctx, name, "", offset, length)
}

// getVersion continues a download where it broke.
func (s *s3) getVersion(ctx context.Context, name, version string, offset, length int64) ([]byte, error) {
	var got bytes.Buffer
	got.Grow(int(length) + bytes.MinRead)
	limit := cmp.Or(length, maxObject)
	err := s.retry(ctx, func(ctx context.Context, c minio.Core) (bool, error) {
		opts, have := minio.GetObjectOptions{VersionID: version}, int64(got.Len())
		if length > 0 || have > 0 {
			_ = opts.SetRange(offset+have, offset+limit-1) // the range is valid
		}
		body, _, _, err := c.GetObject(ctx, s.bucket, s.prefix+name, opts)
		if err != nil {
			return false, err
		}
		defer body.Close()
		n, err := got.ReadFrom(io.LimitReader(body, limit+1-have))
		if have+n >= limit {
			return true, nil
		}
		return n > 0, err
	})
	switch answer, size := minio.ToErrorResponse(err), int64(got.Len()); {
	case answer.Code == minio.NoSuchKey || answer.Code == minio.NoSuchVersion:
		return nil, ErrMissing
	case answer.StatusCode == http.StatusRequestedRangeNotSatisfiable, err == nil && (size > limit || size < length):
		return nil, ErrSize
	}
	return got.Bytes(), s.failed("read from", err)
}

func (s *s3) List(ctx context.Context, dir, after string, each func(Object) bool) error {
	return s.list(ctx, dir, after, minio.ListObjectsOptions{Recursive: true}, func(o minio.ObjectInfo) bool {
		if isMultipart(o) && !isPack(dir+o.Key) {
			o.LastModified = time.Now()
		}
		return each(objectOf(o))
	})
}

// isMultipart reports whether an object was uploaded in parts. Amazon gives it the date on which that upload was begun, so a thief can
// prepare one and complete it weeks later. tandem never uploads in parts, and takes such an object for one that has only just arrived.
func isMultipart(o minio.ObjectInfo) bool { return multipartETag.MatchString(o.ETag) }

var multipartETag = regexp.MustCompile(`^[0-9a-fA-F]{32}-[0-9]+$`)

// isPack reports whether an object is a pack. Tools that copy an archive upload those in parts, and their dates vouch for nothing.
func isPack(name string) bool { return strings.Contains(name, "/"+packsDir) }

func objectOf(o minio.ObjectInfo) Object { return Object{o.Key, o.Size, o.LastModified} }

// list continues a listing where it broke. The keys that it gives each are relative to dir. The versions of a key may be repeated.
func (s *s3) list(ctx context.Context, dir, after string, opts minio.ListObjectsOptions, each func(minio.ObjectInfo) bool) error {
	if opts.Prefix, opts.FetchOwner = s.prefix+dir, new(false); after != "" {
		opts.StartAfter = opts.Prefix + after
	}
	return s.failed("list", s.retry(ctx, func(ctx context.Context, c minio.Core) (bool, error) {
		began, previous := opts.StartAfter, opts.StartAfter
		for o := range c.ListObjectsIter(ctx, s.bucket, opts) {
			switch {
			case o.Err != nil:
				return opts.StartAfter != began, o.Err
			case !opts.WithVersions:
				opts.StartAfter = o.Key
			case o.Key != previous:
				opts.StartAfter, previous = previous, o.Key
			}
			if o.Key = strings.TrimPrefix(o.Key, opts.Prefix); !each(o) {
				return true, nil
			}
		}
		return opts.StartAfter != began, ctx.Err()
	}))
}

func (s *s3) Directories(ctx context.Context) ([]string, error) {
	return s.directories(ctx, minio.ListObjectsOptions{})
}

func (s *s3) directories(ctx context.Context, opts minio.ListObjectsOptions) (names []string, err error) {
	err = s.list(ctx, "", "", opts, func(o minio.ObjectInfo) bool {
		if name, is := strings.CutSuffix(o.Key, "/"); is {
			names = append(names, name)
		}
		return true
	})
	return slices.Compact(names), err
}

func (s *s3) Delete(ctx context.Context, name string) error {
	return s.failed("delete from", s.retry(ctx, func(ctx context.Context, c minio.Core) (bool, error) {
		return false, c.RemoveObject(ctx, s.bucket, s.prefix+name, minio.RemoveObjectOptions{})
	}))
}

func (s *s3) Now(ctx context.Context) (time.Time, error) {
	var date string
	err := s.retry(ctx, func(ctx context.Context, c minio.Core) (bool, error) {
		body, _, header, err := c.GetObject(ctx, s.bucket, s.prefix+configName, minio.GetObjectOptions{})
		if err != nil {
			return false, err
		}
		date = header.Get("Date")
		return false, body.Close()
	})
	now, unreadable := http.ParseTime(date)
	return now, s.failed("read the clock of", cmp.Or(err, unreadable))
}

// ErrUntrusted is the remedy for a certificate of an unknown CA.
var ErrUntrusted = errors.New("to trust a private CA, give its certificate with --ca-file or AWS_CA_BUNDLE")

// failed describes an error without the object's name, so that the text stays the same while the trouble lasts.
func (s *s3) failed(action string, err error) error {
	if request := (*url.Error)(nil); errors.As(err, &request) {
		err = request.Err
	}
	if err == nil {
		return nil
	}
	described := fmt.Errorf("cannot %s the bucket %s at %s: %.300s", action, s.bucket, s.host, strings.Join(strings.Fields(err.Error()), " "))
	if errors.As(err, new(x509.UnknownAuthorityError)) {
		return fmt.Errorf("%w; %w", described, ErrUntrusted)
	}
	return described
}

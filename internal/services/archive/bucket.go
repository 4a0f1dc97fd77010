// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"
)

// Bucket stores objects. Their names may have slashes.
type Bucket interface {
	// Put stores an object completely or not at all. It leaves an existing one as it is.
	Put(ctx context.Context, name string, data []byte) error
	// Get returns some bytes of an object, or all of it if length is 0.
	Get(ctx context.Context, name string, offset, length int64) ([]byte, error)
	// List calls each, in order, for the objects below a directory whose names come after a name, until it returns false.
	List(ctx context.Context, dir, after string, each func(Object) bool) error
	// Directories returns the directories at the top, without a slash.
	Directories(ctx context.Context) ([]string, error)
	// Delete removes an object, if it exists.
	Delete(ctx context.Context, name string) error
	// Now returns the time of the clock that dates the uploads.
	Now(ctx context.Context) (time.Time, error)
}

// Object is an entry of a listing. Its name is relative to the directory.
type Object struct {
	Name     string
	Size     int64
	Uploaded time.Time
}

// Errors of a Bucket.
var (
	ErrMissing = errors.New("there is no such object")
	ErrSize    = errors.New("the object has the wrong size")
)

// Credentials are an access key of S3.
type Credentials struct{ ID, Secret string }

// IsS3 reports whether an address is that of an S3 bucket.
func IsS3(address string) bool { return strings.HasPrefix(strings.ToLower(address), "s3://") }

// Place says where a bucket is, and how it is reached.
type Place struct {
	Address string // an absolute path, or s3://BUCKET[/PREFIX][?endpoint=URL][&region=NAME]
	Credentials
	Proxy                    string    // a URL or NoProxy; default: that of the environment
	CA                       string    // certificates in PEM, which are trusted beside the system's
	UploadRate, DownloadRate uint64    // bytes a second, or 0 for no limit
	AsOf                     time.Time // if it is set, reads see the bucket as it was then
}

// OpenBucket returns the bucket at a place.
func OpenBucket(p Place) (Bucket, error) {
	switch {
	case IsS3(p.Address):
		return openS3(p)
	case !filepath.IsAbs(p.Address) || strings.ContainsFunc(p.Address, func(r rune) bool { return r < ' ' }):
		return nil, fmt.Errorf("%.200q is not the address of an archive: give s3://BUCKET/PREFIX, or the absolute path of a directory", p.Address)
	case p.Proxy != "" || p.CA != "":
		return nil, errors.New("a proxy and a CA are only for S3: leave them out for a directory")
	}
	return directory{filepath.Clean(p.Address), p.AsOf, newPace(p.UploadRate), newPace(p.DownloadRate)}, nil
}

// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/minio/minio-go/v7"
)

// maxVersions is how many objects' versions are remembered.
const maxVersions = 1 << 16

// earlier reads an S3 bucket with versioning as it was at a time.
type earlier struct {
	*s3
	asOf time.Time

	mu       sync.Mutex
	versions map[string]string // by the object's name
}

func (e *earlier) List(ctx context.Context, dir, after string, each func(Object) bool) error {
	return e.listThen(ctx, dir, after, func(o minio.ObjectInfo) bool { return each(objectOf(o)) })
}

// listThen calls each for the versions that were current. S3 lists those of an object from the newest to the oldest.
// The date of a multipart version proves nothing, so it counts only for a pack that has no other version.
func (e *earlier) listThen(ctx context.Context, dir, after string, each func(minio.ObjectInfo) bool) error {
	var decided *string
	var copied *minio.ObjectInfo
	more := true
	choose := func(o minio.ObjectInfo) {
		decided, copied = &o.Key, nil
		if !o.IsDeleteMarker {
			e.remember(dir+o.Key, o.VersionID)
			more = each(o)
		}
	}
	err := e.list(ctx, dir, after, minio.ListObjectsOptions{Recursive: true, WithVersions: true}, func(o minio.ObjectInfo) bool {
		if copied != nil && copied.Key != o.Key {
			choose(*copied)
		}
		switch {
		case !more, o.LastModified.After(e.asOf), decided != nil && *decided == o.Key:
		case !isMultipart(o):
			choose(o)
		case isPack(dir + o.Key):
			copied = &o
		}
		return more
	})
	if err == nil && copied != nil {
		choose(*copied)
	}
	return err
}

func (e *earlier) remember(name, version string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.versions) >= maxVersions {
		clear(e.versions)
	}
	e.versions[name] = version
}

func (e *earlier) Get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	e.mu.Lock()
	version, found := e.versions[name]
	e.mu.Unlock()
	if !found {
		err := e.listThen(ctx, name, "", func(o minio.ObjectInfo) bool { version, found = o.VersionID, o.Key == ""; return false })
		if !found {
			return nil, cmp.Or(err, ErrMissing)
		}
	}
	return e.getVersion(ctx, name, version, offset, length)
}

func (e *earlier) Directories(ctx context.Context) ([]string, error) {
	return e.directories(ctx, minio.ListObjectsOptions{WithVersions: true})
}

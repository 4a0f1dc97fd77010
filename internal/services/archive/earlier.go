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
func (e *earlier) listThen(ctx context.Context, dir, after string, each func(minio.ObjectInfo) bool) error {
	var decided *string
	return e.list(ctx, dir, after, minio.ListObjectsOptions{Recursive: true, WithVersions: true}, func(o minio.ObjectInfo) bool {
		if o.LastModified.After(e.asOf) || decided != nil && *decided == o.Key {
			return true
		}
		if decided = &o.Key; o.IsDeleteMarker {
			return true
		}
		e.mu.Lock()
		if len(e.versions) >= maxVersions {
			clear(e.versions)
		}
		e.versions[dir+o.Key] = o.VersionID
		e.mu.Unlock()
		return each(o)
	})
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

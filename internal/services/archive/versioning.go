// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"bytes"
	"context"

	"github.com/minio/minio-go/v7"
)

// LacksVersioning reports whether the archive is in an S3 bucket that forgets what is overwritten. An upload shows that, so the
// credentials need no right to read the bucket's settings.
func (a *Archive) LacksVersioning(ctx context.Context) (bool, error) {
	s, is := a.bucket.(*s3)
	if !is {
		return false, nil
	}
	var stored minio.UploadInfo
	err := s.retry(ctx, func(ctx context.Context, c minio.Core) (_ bool, err error) {
		stored, err = c.Client.PutObject(ctx, s.bucket, s.prefix+"checks/versioning", bytes.NewReader(nil), 0, putOptions())
		return false, err
	})
	return err == nil && (stored.VersionID == "" || stored.VersionID == "null"), s.failed("write to", err)
}

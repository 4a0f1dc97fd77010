// SPDX-License-Identifier: Apache-2.0

package debian

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"tandem/internal/base/tier"
	"tandem/internal/image"
	"tandem/internal/image/internal/imagetest"
)

// A build from the real archive, as the user's options and cache have it, gives
// a disk that fsck accepts.
func TestRealMirror(t *testing.T) {
	tier.Long(t)
	i, err := Build(context.Background(), Options{Dir: filepath.Join(t.TempDir(), "image"), Packages: []string{"redis-server"}, Progress: image.NewProgress(os.Stderr)})
	if err != nil {
		t.Fatal(err)
	}
	t.Log(i)
	imagetest.Fsck(t, i.Disk)
}

// A second build waits while the first holds the cache, and can be given up.
func TestLock(t *testing.T) {
	cache := filepath.Join(t.TempDir(), "new")
	unlock, err := lock(context.Background(), cache, image.Quiet{})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Millisecond)
	defer cancel()
	if _, err := lock(ctx, cache, image.Quiet{}); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a second holder: %v", err)
	}
	if err := unlock(); err != nil {
		t.Fatal(err)
	}
	if unlock, err = lock(context.Background(), cache, image.Quiet{}); err != nil {
		t.Fatal(err)
	}
	_ = unlock()
}

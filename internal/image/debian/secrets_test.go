// SPDX-License-Identifier: Apache-2.0

package debian

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"tandem/internal/image"
	"tandem/internal/image/deb"
	"tandem/internal/image/ext4"
	"tandem/internal/image/internal/imagetest"
)

// scripts stands in for the VM in which the packages' scripts run.
type scripts struct {
	runs  atomic.Int32
	write func(r *Rootfs, j Job) // changes the files of a job's disk
}

func (s *scripts) run(ctx context.Context, j Job) (int, error) {
	s.runs.Add(1)
	var files bytes.Buffer
	old, err := ext4.OpenReader(j.Disk, j.Size)
	if err == nil {
		_, err = writeTree(ctx, &files, old, j.Date)
	}
	disk := j.Disk.(*os.File)
	if err = errors.Join(err, disk.Truncate(0), disk.Truncate(j.Size)); err != nil {
		return 0, err
	}
	fs, err := ext4.New(disk, ext4.Options{Size: 64 << 20})
	if err != nil {
		return 0, err
	}
	r := &Rootfs{Fs: fs}
	r.do(deb.Entries(&files, r.Plain))
	s.write(r, j)
	_, err = r.close(r.Err)
	fmt.Fprintln(j.Console, "tandem: configured 0")
	return 0, err
}

// build makes an image with some number of runs, and returns a file of it.
func (s *scripts) build(t *testing.T, o Options, runs int32, file string) string {
	t.Helper()
	o.Dir, o.Machine = filepath.Join(t.TempDir(), "image"), s.run
	i, err := Build(t.Context(), o)
	if got := s.runs.Swap(0); err != nil || got != runs {
		t.Fatalf("%v; the scripts ran %d times, want %d", err, got, runs)
	}
	return imagetest.Debugfs(t, i.Disk, "cat "+file)
}

func wantNotCached(t *testing.T, cache, secret string) {
	t.Helper()
	entries, _ := os.ReadDir(filepath.Join(cache, "unpacked"))
	for _, e := range entries {
		_ = source{unpacked: filepath.Join(cache, "unpacked", e.Name())}.read(image.Quiet{}, func(r io.Reader) error { // not all files are trees
			content, err := io.ReadAll(r)
			if bytes.Contains(content, []byte(secret)) {
				t.Errorf("%s has the secret", e.Name())
			}
			return err
		})
	}
}

// Whatever a script generates, from entropy or from the clock, is another in each image and is not in the cache. Times in a log do not cost the cache.
func TestImagesShareNoSecret(t *testing.T) {
	const database = "/var/lib/any/database"
	for name, c := range map[string]struct {
		write    func(*Rootfs, Job)
		isSecret bool
	}{
		"entropy": {func(r *Rootfs, _ Job) { r.File(database, 0o644, rand.Text()) }, true},
		"clock":   {func(r *Rootfs, j Job) { r.File(database, 0o644, fmt.Sprint(j.Date.UnixNano())) }, true},
		"log": {func(r *Rootfs, j Job) {
			r.File(database, 0o644, "plain")
			r.File("/var/log/any.log", 0o644, j.Date.String())
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var said strings.Builder
			a, s := imagetest.NewArchive(t, scripted()), &scripts{write: c.write}
			o := Options{Packages: []string{"certificates"}, Mirror: a.Mirror, Keyring: a.Keyring, CacheDir: a.Cache, Size: 64 << 20, Progress: image.NewProgress(&said)}
			first := s.build(t, o, 2, database)
			if !c.isSecret {
				s.build(t, o, 0, database)
				return
			}
			if second := s.build(t, o, 1, database); first == second || !strings.Contains(said.String(), database) {
				t.Errorf("the images have %q and %q; the builds said:\n%s", first, second, &said)
			}
			wantNotCached(t, a.Cache, first)
		})
	}
}

// A server's layer with a secret is made for each image, and so is each layer above it. The layers below stay cached.
func TestServersShareNoSecret(t *testing.T) {
	t.Parallel()
	const key = "/etc/redis/key"
	o, s := serverOptions(t), &scripts{write: func(r *Rootfs, _ Job) {
		if r.Exists("/usr/bin/redis-server") && !r.Exists(key) {
			r.File(key, 0o600, rand.Text())
		}
	}}
	o.Server, o.Addon, o.Packages = true, &Addon{Packages: []string{"redis-server"}}, []string{"certificates"}
	first := s.build(t, o, 2+2+1, key)
	if s.build(t, o, 0+1+1, key) == first {
		t.Error("two servers have the same key")
	}
	wantNotCached(t, o.CacheDir, first)
}

// A tree that was cached without a comparison is removed, because it may hold the secrets of existing guests.
func TestUnprovenTreeIsRemoved(t *testing.T) {
	t.Parallel()
	a := imagetest.NewArchive(t, imagetest.Standard())
	old := filepath.Join(a.Cache, "unpacked", strings.Repeat("0", 64)+".tree2.tar.zst")
	if err := errors.Join(os.MkdirAll(filepath.Dir(old), 0o755), os.WriteFile(old, nil, 0o644)); err != nil {
		t.Fatal(err)
	}
	mustBuild(a)
	if _, err := os.Stat(old); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the old tree: %v", err)
	}
}

// A small guest keeps the end of a large log, while the service goes on writing to the file that it has open.
func TestLogsAreRotated(t *testing.T) {
	_, rotate, _ := strings.Cut(string(guestInit), "\nrotate()")
	rotate, _, _ = strings.Cut(strings.ReplaceAll(rotate, "/var/log/tandem", "."), "\n}")
	cmd := exec.Command("sh", "-ec", "rotate()"+rotate+"\n}\n"+
		"exec 3>>big.log; yes | head -c 3000000 >&3; echo last >&3; echo small >small.log; rotate; echo next >&3; cat big.log small.log; wc -c <big.log.1; tail -n 1 big.log.1")
	cmd.Dir = t.TempDir()
	if out, err := cmd.CombinedOutput(); string(out) != "next\nsmall\n1048576\nlast\n" {
		t.Errorf("%v: %s", err, out)
	}
}

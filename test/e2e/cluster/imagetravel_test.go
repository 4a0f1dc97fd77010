// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package cluster

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"tandem/internal/image"
	"tandem/test/lab"
)

// An image with a cloud-init seed is on one host only. A VM is created from it on another host, and
// then the image is deleted. The guest reads its seed on the first primary, after a failover, and
// after a restart; it can't write to it; and a snapshot has it.
func TestImageTravels(t *testing.T) {
	t.Parallel()
	img := lab.Guest(t)
	addSeed(t, img, "the-seed")
	hosts := []string{"n1", "n2", "n3"}
	l := lab.New(t, hosts...)
	if err := errors.Join(os.Mkdir(l.Path("disks"), 0o700), os.Mkdir(l.Path("n3", "images"), 0o700), os.Symlink(img, l.Path("n3", "images", "web"))); err != nil {
		t.Fatal(err)
	}
	l.Start(lab.World, "store", "--listen", "10.99.0.1:10809", "--dir", l.Path("disks"))
	for _, h := range hosts {
		l.Env[h] = []string{image.StoreVar + "=" + l.Path(h, "images")}
	}
	l.FormCluster(hosts...)
	l.Ask("n1", "create", "web", "--image", "web", "--memory", "256M", "--ft", "--host", "n2", "--drives", "1", "--timeout", "1s", "--disk", "nbd://10.99.0.1:10809/web,size=1G")
	if err := os.RemoveAll(img); err != nil {
		t.Fatal(err)
	}
	readsSeed := func() {
		t.Helper()
		l.Until("protected", 3*time.Minute, func() bool { return l.VM("n1", "web").Protected })
		l.Console("n1", "web").Ask("echo 3 >/proc/sys/vm/drop_caches; echo seed=$(head -c 8 /dev/vdc),ro=$(cat /sys/block/vdc/ro)", "seed=the-seed,ro=1")
	}
	l.Ask("n1", "start", "web")
	readsSeed()
	l.Ask("n1", "snapshot", "create", "web")
	if seeds, _ := filepath.Glob(l.Path("*", "state", "snapshots", "web", "*.disk3")); len(seeds) == 0 {
		t.Error("the snapshot has no seed")
	}
	l.Ask("n1", "ft", "test-failover", "web", "--yes")
	readsSeed()
	l.Ask("n1", "stop", "web", "--yes")
	l.Until("off", time.Minute, func() bool { return l.VM("n1", "web").Status == "not protected: not running" })
	l.Ask("n1", "start", "web")
	readsSeed()
}

// addSeed gives an image a seed that begins with a text.
func addSeed(t *testing.T, dir, text string) {
	t.Helper()
	img, err := image.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	seed := append([]byte(text), make([]byte, 64<<10-len(text))...)
	img.Manifest.SHA256["seed.iso"] = fmt.Sprintf("%x", sha256.Sum256(seed))
	manifest, err := json.Marshal(img.Manifest)
	if err := errors.Join(err, os.WriteFile(filepath.Join(dir, "seed.iso"), seed, 0o600), os.WriteFile(image.ManifestPath(dir), manifest, 0o600)); err != nil {
		t.Fatal(err)
	}
}

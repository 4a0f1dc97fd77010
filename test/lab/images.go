// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"tandem/internal/cli/stage"
	"tandem/internal/image"
	"tandem/internal/image/debian"
)

// ImageDirs build the usual guests, with Redis, each once, in the user's cache.
var ImageDirs = map[image.Arch]func() (string, error){
	image.AMD64:   sync.OnceValues(func() (string, error) { return CachedImage(image.AMD64, "redis-amd64", "redis-server") }),
	image.RISCV64: sync.OnceValues(func() (string, error) { return CachedImage(image.RISCV64, "redis", "redis-server") }),
}

// CachedImage builds a guest in the user's cache, unless it is there. The Redis of a small guest serves the network.
func CachedImage(arch image.Arch, name, packages string, flags ...string) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	dir := filepath.Join(cache, "tandem", "images", name)
	lock, err := lockImage(dir)
	if err != nil {
		return "", err
	}
	defer lock.Close()
	if img, err := image.Open(dir); err != nil || !debian.Current(img) {
		cmd := exec.Command(os.Getenv("TANDEM"), append([]string{"image", "build", dir, "--replace", "--arch", string(arch), "--packages", packages}, flags...)...)
		cmd.Stdout, cmd.Stderr = os.Stderr, os.Stderr
		if err := cmd.Run(); err != nil {
			return dir, err
		}
	}
	if !strings.Contains(packages, "redis-server") || slices.Contains(flags, "--server") {
		return dir, nil
	}
	return dir, ConfigureRedis(dir, openRedis)
}

// openRedis are the settings with which Redis serves the network without a password.
const openRedis = "bind 0.0.0.0\nprotected-mode no\n"

// OpenRedis is a line for a recipe's script, after which Redis serves the network from the next boot on.
const OpenRedis = "printf '" + openRedis + "' >>" + debian.RedisConfigFile + "\n"

// ConfigureRedis adds lines to the Redis configuration of the image in dir, unless it has them.
func ConfigureRedis(dir, lines string) error {
	img, err := image.Open(dir)
	if err != nil {
		return err
	}
	config, err := debian.RedisConfig(img)
	if err != nil || strings.Contains(config, lines) {
		return err
	}
	edited := filepath.Join(dir, "redis.conf")
	defer os.Remove(edited)
	if err := errors.Join(os.WriteFile(edited, []byte(config+lines), 0o644), os.Chmod(edited, 0o644)); err != nil {
		return err
	}
	cmd := exec.Command("/sbin/debugfs", "-w", "-f", "-", img.Disk)
	cmd.Stdin = strings.NewReader(fmt.Sprintf("cd /etc/redis\nrm redis.conf\nwrite %q redis.conf\n", edited))
	out, err := cmd.CombinedOutput()
	if now, _ := debian.RedisConfig(img); now != config+lines { // debugfs exits with 0 after most errors
		return errors.Join(fmt.Errorf("configure Redis in %s: %s", dir, out), err)
	}
	return nil
}

// lockImage waits until no other test builds an image, in any process. Closing the file lets the next one in.
func lockImage(dir string) (*os.File, error) {
	if err := os.MkdirAll(filepath.Dir(dir), 0o755); err != nil {
		return nil, err
	}
	lock, err := os.Create(dir + ".test-lock")
	if err != nil {
		return nil, err
	}
	return lock, syscall.Flock(int(lock.Fd()), syscall.LOCK_EX)
}

// Guest makes a copy of the image that a test may write to.
func Guest(t *testing.T) string {
	t.Helper()
	return GuestFor(t, image.DefaultArch())
}

func GuestFor(t *testing.T, arch image.Arch) string {
	t.Helper()
	Binary(t)
	from, err := ImageDirs[arch]()
	if err != nil {
		t.Fatal(err)
	}
	return CopyImage(t, from)
}

func CopyImage(t *testing.T, from string) string {
	t.Helper()
	dir := t.TempDir()
	_ = os.Chmod(filepath.Dir(dir), 0o755) // for replicas with a user of their own
	for _, name := range []string{"kernel", "initrd", "image.json", "disk.raw"} {
		if b, err := exec.Command("cp", "--sparse=always", filepath.Join(from, name), dir).CombinedOutput(); err != nil {
			t.Fatalf("copy the image: %v: %s", err, b)
		}
	}
	return dir
}

// AgentGuest returns a copy of an image with the guest agent.
func AgentGuest(t *testing.T) string {
	Binary(t)
	return CopyImage(t, Must(CachedImage(image.AMD64, "agent-amd64", "qemu-guest-agent", "--size", "256M")))
}

// SmallRedis builds a guest with a disk that is quick to copy.
func SmallRedis() (dir string, err error) {
	return CachedImage(image.AMD64, "redis-small-amd64", "redis-server", "--size", "112M")
}

// HardwareRecipe is a guest that has the drivers of all models. Debian's cloud kernel lacks e1000e.
var HardwareRecipe = stage.Recipe{Name: "hardware", Arch: image.AMD64, Size: 1 << 30, Packages: []string{"fio", "nvme-cli"},
	Kernel: "linux-image-amd64", Modules: []string{"nvme", "sd_mod", "ahci", "e1000e"}, Prepare: "true"}

var hardwareMade sync.Mutex

func HardwareGuest(t *testing.T) *stage.Guest {
	t.Helper()
	hardwareMade.Lock()
	defer hardwareMade.Unlock()
	g, err := HardwareRecipe.Make(t.Context(), Binary(t), image.NewProgress(os.Stderr))
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// DiskNames are what Linux calls the first disk on a bus.
var DiskNames = map[string]string{"virtio": "/dev/vda", "nvme": "/dev/nvme0n1", "sata": "/dev/sda"}

func EmptyDisk(t *testing.T, size int64) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "empty.raw")
	RunTool(t, "truncate", "-s", fmt.Sprint(size), path)
	return path
}

const FioVerify = "fio --minimal --name=v --direct=1 --ioengine=libaio --iodepth=32 --rw=randwrite --bsrange=512-2m --verify=crc32c --verify_fatal=1 "

// PostgresGuest has a password, so that clients come in from outside, a role for root's
// shell, and the tables.
var PostgresGuest = stage.Recipe{Name: "postgres", Packages: []string{"postgresql"}, Size: 2 << 30, Prepare: UntilPostgres + `
start-stop-daemon -S -c postgres -x /usr/bin/psql -- -v ON_ERROR_STOP=1 -c "
	ALTER ROLE postgres PASSWORD 'tandem';
	CREATE ROLE root SUPERUSER LOGIN;
	CREATE TABLE ledger (teller int, n bigint, pad text);
	CREATE INDEX ON ledger (teller, n);
	CREATE INDEX ON ledger (pad);
	CREATE TABLE total (teller int PRIMARY KEY, rows bigint, sum bigint)"`}

const (
	PostgresPort  = 5432
	UntilPostgres = "until pg_isready -q; do sleep 0.2; done"
)

var FioGuest = stage.Recipe{Name: "fio", Packages: []string{"fio"}, Size: 1 << 30, Prepare: `
cat >/root/verify.fio <<.
[global]
directory=/var/tmp
rw=randwrite
verify=crc32c
verify_fatal=1
verify_backlog=64
do_verify=1
randrepeat=0
[direct]
direct=1
ioengine=libaio
iodepth=16
bsrange=4k-64k
size=12M
[buffered]
ioengine=psync
bsrange=512-16k
blockalign=512
fsync=16
size=3M
.
`}

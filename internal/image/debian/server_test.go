// SPDX-License-Identifier: Apache-2.0

package debian

import (
	"archive/tar"
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"tandem/internal/image"
	"tandem/internal/image/ext4"
	"tandem/internal/image/internal/imagetest"
)

func wantOnDisk(t *testing.T, i *image.Image, command, want string) {
	t.Helper()
	if out := imagetest.Debugfs(t, i.Disk, command); !strings.Contains(out, want) || want == "" && out != "" {
		t.Errorf("%s: want %q, got\n%s", command, want, out)
	}
}

// serverOptions build from an archive that has all packages of a server.
func serverOptions(t *testing.T) Options {
	const timeDaemon = "Provides: time-daemon\nConflicts: time-daemon\n"
	list := append(scripted(),
		imagetest.Package{Name: "linux-image-cloud-amd64", Fields: "Depends: linux-image-1\n"},
		imagetest.Package{Name: "linux-image-1", Files: []tar.Header{imagetest.File("./boot/vmlinuz-1", string(imagetest.FakePC(0x20c, 1))),
			imagetest.File("./boot/grub/grub.cfg", "menuentry x {\nlinux /boot/vmlinuz-1 root=/dev/vda\n}\n"),
			imagetest.File("./usr/lib/modules/1/modules.builtin", "virtio_pci.ko\next4.ko\nvirtio_net.ko\nvirtio_blk.ko\n")}},
		imagetest.Package{Name: "systemd-timesyncd", Fields: timeDaemon, Control: map[string]string{"triggers": "interest /usr/bin/redis-server\ninterest /usr/bin/dash\n"}},
		imagetest.Package{Name: "chrony", Fields: timeDaemon})
	for _, name := range serverPackages {
		name = strings.Fields(name)[0]
		if !slices.ContainsFunc(list, func(p imagetest.Package) bool { return p.Name == name }) {
			list = append(list, imagetest.Package{Name: name})
		}
	}
	for i := range list {
		list[i].Arch = "amd64"
	}
	a := imagetest.NewArchive(t, list)
	return Options{Dir: filepath.Join(t.TempDir(), "files"), Mirror: a.Mirror, Keyring: a.Keyring, CacheDir: a.Cache, Size: 64 << 20}
}

// A second server configures only its own packages, with the triggers that they pull, also after a prune. A package that fails ends the build.
func TestServerLayers(t *testing.T) {
	var mu sync.Mutex
	var triggers []string // of each job
	o, says := serverOptions(t), "tandem: configured 0\n"
	o.Server, o.Machine = true, func(_ context.Context, j Job) (int, error) {
		fs, err := ext4.OpenReader(j.Disk, j.Size)
		if err != nil {
			return 0, err
		}
		text, err := fs.ReadFile("/.configure/triggers", 1<<20)
		mu.Lock()
		defer mu.Unlock()
		triggers = append(triggers, strings.TrimSpace(string(text)))
		fmt.Fprint(j.Console, says)
		return 0, err
	}
	build := func(pkg string, jobs ...string) *image.Image {
		t.Helper()
		o.Packages, triggers = []string{pkg}, nil
		i, err := Build(t.Context(), o)
		if err != nil || !slices.Equal(slices.Compact(triggers), jobs) {
			t.Fatalf("%s: %v; the jobs had the triggers %q, want %q", pkg, err, triggers, jobs)
		}
		return i
	}
	build("postgresql-common", "/usr/bin/dash", "")
	if _, err := Prune(t.Context(), image.Store{Dir: filepath.Dir(o.Dir)}, o.CacheDir, false, false, nil); err != nil {
		t.Fatal(err)
	}
	i := build("redis-server", "/usr/bin/redis-server")
	imagetest.Fsck(t, i.Disk)
	if i.Manifest.Loader == "" {
		t.Error("the server does not boot the kernel on its disk")
	}
	wantOnDisk(t, i, "cat /etc/hostname", "files\n")
	wantOnDisk(t, i, "cat /var/lib/apt/extended_states", "Package: linux-image-1\n")
	wantOnDisk(t, i, "stat /etc/systemd/system/redis-server.service", "")
	wantOnDisk(t, build("chrony", ""), "stat /var/lib/dpkg/info/systemd-timesyncd.list", "")

	o.Packages, says = []string{"certificates"}, "no network\ndpkg: error processing package certificates (--configure):\ntandem: configured 1\n"
	if _, err := Build(t.Context(), o); err == nil || !strings.Contains(err.Error(), `certificates failed, after "no network`) {
		t.Errorf("a script that fails: %v", err)
	}
}

// In a small image with systemd, each service has one unit, with its package's name, and the console has a login.
func TestSmallImageWithSystemd(t *testing.T) {
	o := serverOptions(t)
	o.Packages = []string{systemdInit, "postgresql-common", "qemu-guest-agent"}
	i, err := Build(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	wantOnDisk(t, i, "cat /etc/systemd/system/postgresql.service", "ExecStart=/etc/tandem/services/postgresql")
	wantOnDisk(t, i, "stat /etc/systemd/system/tandem-guest-agent.service", "")
	wantOnDisk(t, i, "cat /var/lib/dpkg/status", "Package: login\n")
	wantOnDisk(t, i, "stat /usr/lib/tandem/address", "0755")
}

// A small image keeps running the PostgreSQL that has the data when the next major version is installed.
func TestPostgresKeepsItsVersion(t *testing.T) {
	choice, _, _ := strings.Cut(strings.NewReplacer("/usr/lib", "usr", "/var/lib", "var").Replace(postgresService), "b=/bin/busybox")
	cmd := exec.Command("sh", "-ec", `for v in 17 18; do install -D /dev/null usr/postgresql/$v/bin/postgres; done
		mkdir -p var/postgresql/17/main; echo 17 >var/postgresql/17/main/PG_VERSION`+"\n"+choice+"echo $bin $data")
	cmd.Dir = t.TempDir()
	if out, err := cmd.CombinedOutput(); string(out) != "usr/postgresql/17/bin var/postgresql/17/main\n" {
		t.Errorf("%v: %s", err, out)
	}
}

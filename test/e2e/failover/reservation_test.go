// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package failover

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"tandem/internal/base/tier"
	"tandem/internal/cli"
	"tandem/internal/image"
	"tandem/internal/image/deb"
	"tandem/internal/image/debian"
	"tandem/internal/machine/machinetest"
	"tandem/test/lab"
)

// sharedDiskModules are what a guest needs to serve a SCSI disk and to use it, in the order
// to load them.
var sharedDiskModules = []string{"libcrc32c", "configfs", "scsi_common", "scsi_mod", "sd_mod",
	"target_core_mod", "target_core_file", "iscsi_target_mod", "scsi_transport_iscsi", "libiscsi", "libiscsi_tcp", "iscsi_tcp",
	"llc", "stp", "bridge", "veth"}

// Two hosts share a disk that is fenced by its reservations: the tests of services/filedisk pass
// there, and a pair does. Its primary is killed under a load, and the backup has the disk
// alone; then the next primary is stopped, and wakes too late. No test may count on such a
// disk on this host, so a guest makes one, with Debian's kernel, and runs it all.
func TestReservations(t *testing.T) {
	// This also shows that tandem runs on a RISC-V host. To compile it for one takes minutes.
	tier.Trial(t)
	onSharedDisk(t, image.RISCV64, 400e6, "sh /tests/shared-pair.sh")
}

// So does a cluster of two hosts and a witness: the host of its primary dies, and comes back.
func TestSharedCluster(t *testing.T) {
	tier.Trial(t)
	onSharedDisk(t, image.DefaultArch(), 1e9, "sh /tests/shared-cluster.sh")
}

// onSharedDisk runs the tests of services/filedisk and a scenario in a guest that has made the disk, beside other tests. The guest's clock counts its
// instructions, speed in a second, so a slow or busy host causes no timeouts in it.
func onSharedDisk(t *testing.T, arch image.Arch, speed uint64, scenario string) {
	t.Helper()
	t.Parallel()
	lab.Binary(t)
	lab.Building.Lock()
	from, err := lab.CachedImage(arch, "san-"+string(arch), "open-iscsi,sg3-utils,iproute2")
	lab.Building.Unlock()
	if err != nil {
		t.Fatal(err)
	}
	const passed = "all commands have succeeded"
	service := "#!/bin/sh\nexec >/dev/console 2>&1\n(\n"
	for _, command := range []string{
		"sh /tests/shared-disk.sh",
		"export TMPDIR=/mnt TANDEM_SHARED_DISK='/dev/sda /dev/sdb'; /tests/filedisk.test -test.v -test.run Reservation",
		"/tests/filedisk.test -test.v -test.run ConfinedTakeover",
		"sg_persist --out --register-ignore --param-sark=1 /dev/sda && sg_persist --out --clear --param-rk=1 /dev/sda", // as docs/data/shared-storage.md says
		scenario,
	} {
		service += command + " || exit\n"
	}
	service += ") && echo " + passed + "\npoweroff -f\n"

	img, tests := lab.Must(image.Open(lab.CopyImage(t, from))), sharedDiskTests(t, arch, from)
	files := map[string]string{"/etc/tandem/services/test": lab.Executable(t, service)}
	for _, pattern := range []string{"/*", "/tls/*"} {
		for _, file := range lab.Must(filepath.Glob(tests + pattern)) {
			if !lab.Must(os.Stat(file)).IsDir() {
				files["/tests"+strings.TrimPrefix(file, tests)] = file
			}
		}
	}
	lab.AddFiles(t, img.Disk, files)
	disk := lab.Must(os.OpenFile(img.Disk, os.O_RDWR, 0))
	defer func() { _ = disk.Close() }()
	ctx, cancel := context.WithTimeout(t.Context(), 6*lab.Patience) // for a guest that hangs
	defer cancel()
	var console strings.Builder
	_, err = cli.JobMachine{Memory: 2 << 30, Speed: speed}.Run(ctx, debian.Job{
		Kernel: lab.Must(os.ReadFile(filepath.Join(img.Dir, "kernel"))), Initrd: lab.Must(os.ReadFile(filepath.Join(img.Dir, "initrd"))),
		Append: "root=/dev/vda rw console=ttyS0 quiet " + image.NoCipherTests, Disk: disk, Size: img.Manifest.DiskSize, Date: time.Now(), Console: &console})
	if t.Log(console.String()); err != nil || !strings.Contains(console.String(), passed) {
		t.Fatalf("a command has failed in the guest; its machine: %v", err)
	}
}

// sharedDiskTests makes the folder with all that the guest runs.
func sharedDiskTests(t *testing.T, arch image.Arch, from string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	for _, args := range [][]string{
		{"test", "-c", "-tags", "e2e", "-o", dir, "tandem/internal/services/filedisk"},
		{"build", "-ldflags", "-s -w", "-o", dir, "tandem/cmd/tandem"},
	} {
		cmd := exec.Command("go", args...)
		cmd.Env = append(os.Environ(), "GOARCH="+string(arch), "CGO_ENABLED=0")
		lab.Building.Lock()
		b, err := cmd.CombinedOutput()
		lab.Building.Unlock()
		if err != nil {
			t.Fatalf("%v: %s", err, b)
		}
	}
	modules := sharedDiskModules
	if arch == image.RISCV64 { // the other kernel has it built in
		modules = append([]string{"crc32c_generic"}, modules...)
	}
	unpackModules(t, from, dir, modules)
	files := map[string][]byte{
		"order": []byte(strings.Join(modules, "\n") + "\n"),
		"guest": machinetest.Program(t, "guest.c", "-DSECTORS=100000"),
		// It writes four times a second: its copies share one virtual CPU with three daemons.
		"calm-guest": machinetest.Program(t, "guest.c", "-DSECTORS=100000", "-DTICK=2500000")}
	for _, script := range []string{"shared-disk.sh", "shared-pair.sh", "shared-cluster.sh"} {
		files[script] = lab.Must(os.ReadFile(filepath.Join("testdata", script)))
	}
	for name, b := range files {
		if err := os.WriteFile(filepath.Join(dir, name), b, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.CopyFS(filepath.Join(dir, "tls"), os.DirFS(lab.Authority(t, "web"))); err != nil {
		t.Fatal(err)
	}
	return dir
}

// unpackModules takes them out of the kernel's package, which the image's build has fetched.
func unpackModules(t *testing.T, from, dir string, modules []string) {
	t.Helper()
	packages := lab.Must(image.Open(from)).Manifest.Packages
	kernel := packages[len(packages)-1]
	f := lab.Must(os.Open(filepath.Join(lab.Must(os.UserCacheDir()), "tandem", "deb", kernel.SHA256+".deb")))
	defer f.Close()
	data := lab.Must(deb.Data(f, lab.Must(f.Stat()).Size()))
	defer data.Close()
	missing := map[string]bool{}
	for _, m := range modules {
		missing[m] = true
	}
	err := deb.Entries(data, func(e deb.Entry, r io.Reader) error {
		file := path.Base(e.Name)
		name, packing, ok := strings.Cut(file, ".ko")
		if name = strings.ReplaceAll(name, "-", "_"); !ok || !missing[name] {
			return nil
		}
		delete(missing, name)
		b, err := io.ReadAll(r)
		if err != nil {
			return err
		}
		plain, err := deb.Decompress(packing, bytes.NewReader(b))
		if err != nil {
			return err
		}
		defer plain.Close()
		b, err = io.ReadAll(plain)
		return errors.Join(err, os.WriteFile(filepath.Join(dir, name+".ko"), b, 0o644))
	})
	if err != nil || len(missing) > 0 {
		t.Fatalf("modules of %s: %v, missing %v", kernel.Name, err, missing)
	}
}

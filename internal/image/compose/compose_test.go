// SPDX-License-Identifier: Apache-2.0

package compose

import (
	"bytes"
	"io"
	"log"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/random"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/validate"
	"github.com/rogpeppe/go-internal/txtar"

	"tandem/internal/image"
	"tandem/internal/image/debian"
	"tandem/internal/image/ext4"
)

func ok(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// What can't work in a guest is refused in one line, which names the line of the file.
func TestRefusals(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("ONLY_HERE", "1")
	for _, c := range [][2]string{
		{"  devices:\n   - /dev/net/tun\n   - /dev/ttyUSB0:/dev/zigbee", ":6: /dev/ttyUSB0: a guest gets no device"},
		{"  <<: &usb\n   devices: [/dev/bus/usb]", ":5: /dev/bus/usb"},
		{"  volumes: [/dev/dri:/dev/dri]", ":4: /dev/dri: a guest"},
		{"  gpus: all", ":4: a guest gets no device"},
		{"  volumes: [../data:/data]", ":4: ../data is outside"},
		{"  volumes: [~/data:/data]", ":4: ~/data is outside"},
		{"  env_file: gone.env", ":4: gone.env: no such file"},
		{"  platform: linux/arm64", ":4: the guest can't run"},
		{"  ports: ['22:22']", ":4: port 22"},
		{"  user: $ONLY_HERE", ":4: the guest would not have the variable"},
		{"  post_start: [{command: x}]", ":4: Debian's Compose"},
		{"  extends: {file: other.yaml, service: x}", ":4: only one"},
		{"include: [other.yaml]", ":4: only one"},
		{"  networks: [n]\nnetworks:\n n:\n  external: true", ":7: n is external"},
		{" own:\n  build: .", ":5: tandem builds no"},
		{" db:\n  image: db@sha256:00", ":5: Docker finds"},
		{"  profiles: [debug]", ":1: no service"},
		{"  image: twice", "line 4"},
		{"  portz: []", "portz"},
		{"x-loop: &a {<<: *a}", "contains itself"},
		{"#" + strings.Repeat("-", maxText), "--compose c.yaml"},
	} {
		ok(t, os.WriteFile("c.yaml", []byte("services:\n web:\n  image: web\n"+c[0]), 0o644))
		if _, err := read(t.Context(), "c.yaml", image.Quiet{}); err == nil || !strings.Contains(err.Error(), c[1]) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%.80q: got %v, want %q", c[0], err, c[1])
		}
	}
}

// The guest gets the files that the project names and no others, and its images from a registry and from docker save.
func TestProjectOnDisk(t *testing.T) {
	t.Chdir(t.TempDir())
	server := httptest.NewServer(registry.New(registry.Logger(log.New(io.Discard, "", 0))))
	defer server.Close()
	img, _ := random.Image(3000, 2)
	layers, _ := img.Layers()
	img, _ = mutate.AppendLayers(img, layers[0])
	config, _ := img.ConfigFile()
	config.Architecture = "amd64"
	img, _ = mutate.ConfigFile(img, config)
	db, _ := name.NewTag(server.Listener.Addr().String() + "/db:1")
	web, _ := name.NewTag(server.Listener.Addr().String() + "/web")
	ok(t, remote.Write(db, img))
	ok(t, tarball.WriteToFile("web.tar", web, img))
	ok(t, txtar.Write(txtar.Parse([]byte("-- .env --\n\ufeffHOST="+db.RegistryStr()+"\r"+`
-- stack.yml --
services:
  db: {image: "${HOST}/db:1", secrets: [key], env_file: db.env}
  web:
    image: ${HOST}/web
    build: .
    volumes: [./site:/site, "${PWD}/web.conf:/web.conf", ./new:/new, /var/run/docker.sock:/sock]
secrets: {key: {file: ./key}}
-- site/a/index.html --
-- web.conf --
-- db.env --
-- key --
-- private --
`)), "."))
	p, err := read(t.Context(), "stack.yml", image.Quiet{})
	ok(t, err)
	images, err := p.openImages(t.Context(), Options{Saved: []string{"web.tar"}}, false)
	ok(t, err)
	disk, err := os.Create("disk")
	ok(t, err)
	defer disk.Close()
	fs, err := ext4.New(disk, ext4.Options{Size: ext4.MinSize})
	ok(t, err)
	r := &debian.Rootfs{Fs: fs}
	ok(t, p.write(r))
	ok(t, writeImages(r, images, image.Quiet{}))
	for _, file := range []string{"compose.yaml", ".env", "site/a/index.html", "web.conf", "db.env", "key", "private"} {
		if has := r.Exists(guestDir + "/" + file); has == (file == "private") {
			t.Errorf("the guest has %s: %v", file, has)
		}
	}
	for file, tag := range map[string]name.Tag{"0.tar": db, "1.tar": web} {
		data, err := fs.ReadFile("/var/lib/tandem/images/" + file)
		ok(t, err)
		got, err := tarball.Image(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(data)), nil }, &tag)
		ok(t, err)
		ok(t, validate.Image(got))
	}
}

// The check passes only if something runs, and every container is well or has finished its work.
func TestCheckContainers(t *testing.T) {
	_, script, _ := strings.Cut(guestFiles, "check-containers --\n")
	for list, want := range map[string]bool{
		"a running Up 1 hour (healthy)\nb exited Exited (0) 1 hour ago": true,
		"a running Up 1 hour\nb running Up 1 hour (unhealthy)":          false,
		"a running Up 1 hour\nb restarting Restarting (1) 1 second ago": false,
		"a running Up 1 hour\nb exited Exited (137) 1 hour ago":         false,
		"b exited Exited (0) 1 hour ago":                                false,
		"":                                                              false,
	} {
		if err := exec.Command("sh", "-ec", `docker() { echo "$0"; }`+"\n"+script, list).Run(); (err == nil) != want {
			t.Errorf("%q: %v", list, err)
		}
	}
}

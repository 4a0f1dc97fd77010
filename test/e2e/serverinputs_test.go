// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/rogpeppe/go-internal/txtar"

	"tandem/internal/image"
	"tandem/internal/image/deb"
	"tandem/internal/image/debian"
)

// shopProject is a web application that counts its visits in Redis. Its version 3 destroys the data, and is unhealthy.
const shopProject = `
-- compose.yaml --
services:
  db:
    image: localhost/shop:1
    command: redis-server --appendonly yes --appendfsync always --dir /data --protected-mode no
    volumes: [data:/data]
    restart: unless-stopped
  web:
    image: ${WEB}
    command: sh -c '[ $$VERSION != 3 ] || redis-cli -h db flushall; exec busybox httpd -f -h /site'
    init: true
    ports: ["80:80"]
    volumes: [./site:/site]
    depends_on: [db]
    restart: unless-stopped
    healthcheck: {test: "[ $$VERSION != 3 ]", retries: 1}
volumes:
  data:
-- .env --
WEB=localhost/shop:1
-- site/cgi-bin/visit --
#!/bin/sh
printf 'Content-Type: text/plain\r\n\r\n%s %s' "$VERSION" "$(redis-cli -h db incr visits)"
`

// buildShop builds the server, without its security updates. The versions of its container are in shop-VERSION.tar.
func (l *lab) buildShop() (dir string) {
	l.must(txtar.Write(txtar.Parse([]byte(shopProject)), l.path("shop")))
	l.run("sh", "-ec", `cd $0; chmod +x shop/site/cgi-bin/visit; ssh-keygen -q -N '' -t ed25519 -f id
		mkdir layer; debugfs -R 'rdump / layer' $1/disk.raw; tar -C layer -czf layer.tgz .`, l.dir, guestFor(l.t, image.AMD64))
	for _, version := range []string{"1", "2", "3"} {
		img := must(mutate.ConfigFile(empty.Image, &v1.ConfigFile{OS: "linux", Architecture: "amd64", RootFS: v1.RootFS{Type: "layers"},
			Config: v1.Config{Env: []string{"PATH=/usr/bin", "VERSION=" + version}}}))
		img = must(mutate.AppendLayers(img, must(tarball.LayerFromFile(l.path("layer.tgz")))))
		l.must(tarball.WriteToFile(l.path("shop-"+version+".tar"), must(name.NewTag("localhost/shop:"+version)), img))
	}
	l.run(binary(l.t), "image", "build", l.path("home"), "--compose", l.path("shop", "compose.yaml"), "--load", l.path("shop-1.tar"),
		"--packages", "samba,socat", "--user", "ada", "--ssh-key", l.path("id.pub"), "--security-mirror", "none")
	return l.path("home")
}

// copyUpdates copies what an image needs of Debian's security archive, because the lab has no route to it.
func (l *lab) copyUpdates(img, to string) {
	mirror := must(debian.Reach(l.t.Context(), "", "trixie")) + "-security/"
	fetch := func(path string) string {
		r := must(http.Get(mirror + path))
		defer r.Body.Close()
		if r.StatusCode != http.StatusOK {
			l.t.Fatalf("%s%s: %s", mirror, path, r.Status)
		}
		data, file := must(io.ReadAll(r.Body)), filepath.Join(to, filepath.Clean("/"+path))
		l.must(os.MkdirAll(filepath.Dir(file), 0o755))
		l.must(os.WriteFile(file, data, 0o644))
		return string(data)
	}
	fetch("dists/trixie-security/InRelease")
	text := must(deb.Decompress(".xz", strings.NewReader(fetch("dists/trixie-security/main/binary-amd64/Packages.xz"))))
	index, hasKernel := must(deb.NewIndex(string(must(io.ReadAll(text))), "amd64")), false
	for _, old := range must(image.ReadManifest(img)).Packages {
		p := index.Package(old.Name)
		if p == nil || deb.Compare(p.Version, old.Version) <= 0 {
			continue
		}
		fetch(p.Filename)
		if p.Name == image.TraitsOf[image.AMD64].Kernel {
			fetch(index.Package(strings.Fields(p.Depends)[0]).Filename)
			hasKernel = true
		}
	}
	if !hasKernel {
		l.t.Skip("Debian has had no security update of its kernel since its last point release")
	}
}

// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package admin

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/rogpeppe/go-internal/txtar"

	"tandem/internal/image"
	"tandem/internal/image/deb"
	"tandem/internal/image/debian"
	"tandem/test/lab"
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
func buildShop(l *lab.Lab) (dir string) {
	l.Must(txtar.Write(txtar.Parse([]byte(shopProject)), l.Path("shop")))
	l.Run("sh", "-ec", `cd $0; chmod +x shop/site/cgi-bin/visit; ssh-keygen -q -N '' -t ed25519 -f id
		mkdir layer; debugfs -R 'rdump / layer' $1/disk.raw; tar -C layer -czf layer.tgz .`, l.Dir, lab.GuestFor(l.T, image.AMD64))
	for _, version := range []string{"1", "2", "3"} {
		img := lab.Must(mutate.ConfigFile(empty.Image, &v1.ConfigFile{OS: "linux", Architecture: "amd64", RootFS: v1.RootFS{Type: "layers"},
			Config: v1.Config{Env: []string{"PATH=/usr/bin", "VERSION=" + version}}}))
		img = lab.Must(mutate.AppendLayers(img, lab.Must(tarball.LayerFromFile(l.Path("layer.tgz")))))
		l.Must(tarball.WriteToFile(l.Path("shop-"+version+".tar"), lab.Must(name.NewTag("localhost/shop:"+version)), img))
	}
	l.Run(lab.Binary(l.T), "image", "build", l.Path("home"), "--compose", l.Path("shop", "compose.yaml"), "--load", l.Path("shop-1.tar"),
		"--packages", "samba,socat", "--user", "ada", "--ssh-key", l.Path("id.pub"), "--security-mirror", "none")
	return l.Path("home")
}

// copyUpdates copies what an image needs of Debian's security archive, because the lab has no route to it.
func copyUpdates(l *lab.Lab, img, to string) {
	mirror := lab.Must(debian.Reach(l.T.Context(), "", "trixie")) + "-security/"
	fetch := func(path string) string {
		r := lab.Must(http.Get(mirror + path))
		defer r.Body.Close()
		if r.StatusCode != http.StatusOK {
			l.T.Fatalf("%s%s: %s", mirror, path, r.Status)
		}
		data, file := lab.Must(io.ReadAll(r.Body)), filepath.Join(to, filepath.Clean("/"+path))
		l.Must(os.MkdirAll(filepath.Dir(file), 0o755))
		l.Must(os.WriteFile(file, data, 0o644))
		return string(data)
	}
	fetch("dists/trixie-security/InRelease")
	text := lab.Must(deb.Decompress(".xz", strings.NewReader(fetch("dists/trixie-security/main/binary-amd64/Packages.xz"))))
	index, hasKernel := lab.Must(deb.NewIndex(string(lab.Must(io.ReadAll(text))), "amd64")), false
	for _, old := range lab.Must(image.ReadManifest(img)).Packages {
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
		l.T.Skip("Debian has had no security update of its kernel since its last point release")
	}
}

// SPDX-License-Identifier: Apache-2.0

package compose

import (
	"cmp"
	"context"
	"io"
	"log"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"
	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/random"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/rogpeppe/go-internal/txtar"

	"tandem/internal/image"
	"tandem/internal/image/debian"
	"tandem/internal/image/ext4"
	"tandem/internal/image/origin"
)

func ok(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// standIns are an ssh that stays on this host, and a Docker that answers from files and keeps a log.
const standIns = `
-- bin/ssh --
#!/bin/sh
for command; do [ "$command" != -O ] || exit 0; done
exec sh -c "$command"
-- bin/sync --
#!/bin/sh
-- bin/docker --
#!/bin/sh
cd
case "$1 $2" in
*ls) [ ! -e $1.json ] || grep '^{' $1.json | sed 's/.*/id/' ;;
'container inspect') sed "s/RUNS/$([ -e stopped ] && echo false || echo true)/" container.json ;;
*inspect) cat $1.json ;;
inspect*) echo 12345 ;;
info*) [ ! -e info ] || cat info ;;
diff*) [ ! -e layer$3 ] || cat diff$3 ;;
export*) tar -C layer$3 -c . ;;
save*) echo "$*" >>log; cat web.tar ;;
stop*) echo "$*" >>log; touch stopped; eval "$AT_STOP" ;;
start*) echo "$*" >>log; rm -f stopped ;;
esac
`

// oldHost makes a home directory with some files, in which @ stands for its path, and with the image web in web.tar.
func oldHost(t *testing.T, files string) (home string, web v1.Image) {
	home, _ = filepath.EvalSymlinks(t.TempDir())
	t.Chdir(home)
	t.Setenv("HOME", home)
	t.Setenv("DOCKER_HOST", "")
	t.Setenv("PATH", home+"/bin:"+os.Getenv("PATH"))
	ok(t, txtar.Write(txtar.Parse([]byte(standIns+strings.ReplaceAll(files, "@/", home+"/"))), "."))
	web, _ = random.Image(3000, 2)
	config, _ := web.ConfigFile()
	config.Architecture = "amd64"
	web, _ = mutate.ConfigFile(web, config)
	ok(t, cmp.Or(os.Chmod("bin/ssh", 0o755), os.Chmod("bin/sync", 0o755), os.Chmod("bin/docker", 0o755), tarball.WriteToFile("web.tar", name.MustParseReference("web:latest"), web)))
	return home, web
}

// guest is a disk with a project, but without Debian.
type guest struct {
	*debian.Rootfs
	disk  string
	said  strings.Builder
	build *build
}

func buildGuest(ctx context.Context, t *testing.T, o Options) (*guest, error) {
	g := &guest{disk: filepath.Join(t.TempDir(), "disk")}
	disk, err := os.Create(g.disk)
	ok(t, cmp.Or(err, disk.Truncate(ext4.MinSize)))
	t.Cleanup(func() { disk.Close() })
	fs, err := ext4.New(disk, ext4.Options{Size: ext4.MinSize})
	ok(t, err)
	g.Rootfs, o.SkipCheck = &debian.Rootfs{Fs: fs}, true
	from, path, err := origin.Open(ctx, o.File)
	ok(t, err)
	defer from.Close()
	server := debian.Options{Dir: "image", Progress: image.NewProgress(&g.said), Addon: &debian.Addon{}}
	b, err := read(ctx, o, from, path, server)
	if g.build = b; err == nil {
		err = cmp.Or(b.findImages(ctx, !o.Insecure), b.plan(&server))
	}
	if err == nil {
		err = b.pause.end(ctx, b.write(ctx, &debian.Site{Rootfs: g.Rootfs, Temp: t.TempDir()}))
	}
	return g, err
}

// project reads the project as Compose would in the guest.
func (g *guest) project(t *testing.T) *types.Project {
	env, err := dotenv.UnmarshalWithLookup("PWD="+guestDir+"\n"+g.Text(guestDir+"/.env"), nil)
	ok(t, err)
	details := types.ConfigDetails{WorkingDir: guestDir, Environment: env}
	for _, file := range []string{mainName, overrideName} {
		details.ConfigFiles = append(details.ConfigFiles, types.ConfigFile{Filename: file, Content: []byte(g.Text(guestDir + "/" + file))})
	}
	p, err := loader.LoadWithContext(t.Context(), details, func(o *loader.Options) {
		o.SkipResolveEnvironment, o.Profiles = true, []string{env["COMPOSE_PROFILES"]}
	})
	ok(t, err)
	return p
}

// sees returns a file as a service's container would find it in its mounts, or one of its variables.
func (g *guest) sees(t *testing.T, service, what string) string {
	p := g.project(t)
	if value := p.Services[service].Environment[what]; value != nil {
		return *value
	}
	for _, v := range p.Services[service].Volumes {
		if v.Type == types.VolumeTypeVolume {
			v.Source = cmp.Or(p.Volumes[v.Source].DriverOpts["device"], "/var/lib/docker/volumes/"+p.Volumes[v.Source].Name+"/_data")
		}
		if rest, ok := below(v.Target, what); ok {
			return strings.TrimSpace(g.Text(v.Source + rest))
		}
	}
	return ""
}

func wantIn(t *testing.T, text string, wants ...string) {
	t.Helper()
	for _, want := range wants {
		if !strings.Contains(strings.Join(strings.Fields(text), " "), want) {
			t.Errorf("%q is not in:\n%s", want, text)
		}
	}
}

// What can't work in a guest is refused in one line, which names the line of the file.
func TestRefusals(t *testing.T) {
	oldHost(t, "")
	for _, c := range [][2]string{
		{"  devices:\n   - /dev/net/tun\n   - /dev/ttyUSB0:/dev/zigbee", ":6: /dev/ttyUSB0: a guest gets no device"},
		{"  <<: &usb\n   devices: [/dev/bus/usb]", ":5: /dev/bus/usb"},
		{"  volumes: [/dev/dri:/dev/dri]", ":4: /dev/dri: a guest"},
		{"  gpus: all", ":4: a guest gets no device"},
		{"  env_file: gone.env", ":4: gone.env: no such file"},
		{"  platform: linux/arm64", ":4: the guest can't run"},
		{"  user: ${NOWHERE:?}", "NOWHERE needs a value"},
		{"  extends: {file: other.yaml, service: x}", "other.yaml"},
		{"  extends: {file: 1, service: x}", "correct the file"},
		{"include: [c.yaml]", "cycle"},
		{"  volumes: [vv:/v]\nvolumes: {vv: {name: ../x}}", ":5: \"../x\" is not the name"},
		{" own:\n  build: .", "tandem builds no"},
		{" db:\n  image: db@sha256:00", ":5: \"db@sha256:00\" is not"},
		{"  profiles: [debug]", ":1: no service"},
		{"  image: twice", "line 4"},
		{"  portz: []", "portz"},
		{"  user: [", "line 4"},
		{"x-loop: &a {<<: *a}", "line 4: merge-key: cyclic"},
		{"#" + strings.Repeat("-", 1<<20), "--compose c.yaml"},
	} {
		ok(t, os.WriteFile("c.yaml", []byte("services:\n web:\n  image: web\n"+c[0]), 0o644))
		if _, err := buildGuest(t.Context(), t, Options{File: "c.yaml"}); err == nil || !strings.Contains(err.Error(), c[1]) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%.80q: got %v, want %q", c[0], err, c[1])
		}
	}
}

// However a project names a file or a value, its container finds it in the guest.
func TestContainerSeesTheSame(t *testing.T) {
	const value = `a $b "c" \n 'd' #e`
	home, _ := oldHost(t, "-- out/f --\n"+value+"\n-- shop/in/f --\n"+value+"\n-- shop/raw.env --\nV="+value+`
-- shop/in/base.yaml --
services: {web: {image: web, volumes: [".:/d"], environment: [V]}}
`)
	t.Setenv("V", value)
	ok(t, cmp.Or(os.Symlink(home+"/out", "shop/link"), os.Symlink("../../out", "shop/in/link")))
	web := func(keys string) string { return "services: {web: {image: web, " + keys + "}}\n" }
	for text, what := range map[string]string{
		web(`volumes: ["../out:/d"]`):                "/d/f",
		web(`volumes: ["~/out:/d"]`):                 "/d/f",
		web(`volumes: ["$PWD/in:/d"]`):               "/d/f",
		web(`volumes: ["$HOME/shop/in:/d"]`):         "/d/f",
		web(`volumes: ["./link:/d"]`):                "/d/f",
		web(`volumes: [".:/d"]`):                     "/d/in/f",
		web(`volumes: ["..:/all", "./in:/d"]`):       "/d/f",
		web(`volumes: ["./in:/in", "./in/link:/d"]`): "/d/f",
		web(`volumes: ["vv:/d"]`) + "volumes: {vv: {driver_opts: {type: none, o: bind, device: ../out}}}": "/d/f",
		web(`extends: {file: in/base.yaml, service: web}`):                                                "/d/f",
		"include: [in/base.yaml]":                                           "/d/f",
		"include: [{path: in/base.yaml}]":                                   "V",
		web(`environment: [V]`):                                             "V",
		web(`environment: {V: }`):                                           "V",
		web(`environment: {W: "${NOWHERE:-${V}}"}`):                         "W",
		web(`env_file: [{path: raw.env, format: raw}], pull_policy: daily`): "V",
	} {
		ok(t, os.WriteFile("shop/compose.yaml", []byte(text), 0o644))
		g, err := buildGuest(t.Context(), t, Options{File: "shop", Saved: []string{"web.tar"}})
		ok(t, err)
		if got := g.sees(t, "web", what); got != value {
			t.Errorf("%s: %s is %q", text, what, got)
		}
	}
}

// The guest gets the project's name, the files that it names and no others, and its images from a registry and from docker save.
func TestProjectOnDisk(t *testing.T) {
	server := httptest.NewServer(registry.New(registry.Logger(log.New(io.Discard, "", 0))))
	defer server.Close()
	_, img := oldHost(t, "-- shop/.env --\n\ufeffHOST="+server.Listener.Addr().String()+"\r"+`
-- shop/compose.yaml --
services: # as it is written
  db: {image: "${HOST}/db:1@$DIGEST", secrets: [key], env_file: db.env, volumes: ["orders:/d", "@/bin:/bin"]}
  web: {image: web, build: ., volumes: [./new:/new, /var/run/docker.sock:/sock], ports: ["22:22"], networks: {default: {ipv4_address: 172.20.3.4}}}
secrets: {key: {file: ./keys/key}}
volumes: {orders: {}}
networks: {default: {external: true, name: "a; b"}}
-- shop/docker-compose.override.yml --
services: {web: {volumes: [./site:/site]}}
-- shop/site/a/index.html --
-- shop/db.env --
-- shop/keys/key --
-- shop/private --
`)
	db, _ := name.NewTag(server.Listener.Addr().String() + "/db:2")
	digest, _ := img.Digest()
	t.Setenv("DIGEST", digest.String())
	ok(t, cmp.Or(remote.Write(db, img), os.Chmod("shop/keys", 0o700)))
	g, err := buildGuest(t.Context(), t, Options{File: "shop/compose.yaml", Saved: []string{"web.tar"}, Insecure: true})
	ok(t, err)
	for _, file := range []string{"site/a/index.html", "db.env", "keys/key", "private"} {
		if has := g.Exists(guestDir + "/" + file); has == (file == "private") {
			t.Errorf("the guest has %s: %v", file, has)
		}
	}
	if _, attr, _ := g.Fs.Stat(guestDir + "/keys"); attr.Mode != 0o700 {
		t.Errorf("the directory of the secret has the mode %o", attr.Mode)
	}
	wantIn(t, g.project(t).Volumes["orders"].Name, "shop_orders")
	wantIn(t, g.Text(guestDir+"/"+mainName), "as it is written")
	wantIn(t, g.Text(externals), "docker network create --subnet 172.20.3.0/24 --driver bridge -- 'a; b'")
	wantIn(t, g.Text("/var/lib/docker/image/overlay2/repositories.json"), `"web:latest"`, "/db@"+digest.String())
	wantIn(t, g.said.String(), "volume shop_orders starts empty", "/bin starts empty", "./new starts empty", "--port "+otherSSHPort)
}

// SPDX-License-Identifier: Apache-2.0

package compose

import (
	"cmp"
	"context"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"tandem/internal/base/tooltest"
	"tandem/internal/image/tree"
)

const labels = `"Labels": {"com.docker.compose.project": "live", "com.docker.compose.project.working_dir": "@/shop",
 "com.docker.compose.project.config_files": "@/shop/prod.yml", "com.docker.compose.service"`

const unnamed = "f00f00f00f00f00f00f00f00f00f00f00f00f00f00f00f00f00f00f00f00f00f"

// runningStack was started with a name, a file, a profile and a variable that only its containers know.
const runningStack = `
-- shop/prod.yml --
services:
  db: {image: web, volumes: ["orders:/orders"], environment: [KEY]}
  web: {image: "web:next", volumes: ["@/my 'media':/media"], depends_on: [db], profiles: [front]}
volumes: {orders: {}}
-- container.json --
[
{"Id": "1", "Name": "/db", "Image": "sha256:1", "State": {"Running": RUNS}, "Config": {"Image": "web", "Env": ["KEY=$ecret"], ` + labels + `: "db"}},
 "Mounts": [{"Type": "volume", "Name": "live_orders", "Destination": "/orders", "RW": true}, {"Type": "volume", "Name": "` + unnamed + `", "Destination": "/wal", "RW": true}]},
{"Id": "2", "Name": "/web", "Image": "sha256:1", "State": {"Running": RUNS}, "Config": {"Image": "web", ` + labels + `: "web"}},
 "HostConfig": {"PortBindings": {"80/tcp": [{"HostPort": "81"}]}, "RestartPolicy": {"Name": "always"}},
 "Mounts": [{"Type": "bind", "Source": "@/my 'media'", "Destination": "/media", "RW": true}]},
{"Id": "3", "Name": "/stranger", "State": {"Running": true}, "Mounts": [{"Type": "bind", "Source": "@/my 'media'", "RW": true}]}]
-- volume.json --
[
{"Name": "live_orders", "Driver": "local", "Mountpoint": "@/v/orders"},
{"Name": "` + unnamed + `", "Driver": "local", "Mountpoint": "@/v/f00"}]
-- image.json --
[{"Id": "sha256:1", "Architecture": "amd64"}]
-- v/orders/rows --
-- v/f00/wal --
wal
-- my 'media'/film --
film
-- my 'media'/cache/big --
big
`

const saveAndStop = "save -- sha256:1\nstop web\nstop db\n"

func agree(context.Context, string) bool { return true }

func wantLog(t *testing.T, want string) {
	t.Helper()
	if got, _ := os.ReadFile("log"); string(got) != want {
		t.Errorf("Docker was told:\n%swant:\n%s", got, want)
	}
}

// From this host and over ssh, a stack arrives as it runs, with the data that it has once it is stopped.
func TestMove(t *testing.T) {
	for _, machine := range []string{"", "ssh://root@localhost"} {
		home, _ := oldHost(t, runningStack)
		t.Setenv("AT_STOP", "echo all >v/orders/rows")
		const film = "my 'media'/film"
		acl := tree.NewACL().With(1, 6, 0).With(2, 6, 33).With(4, 0, 0).With(16, 6, 0).With(32, 0, 0)
		noXattrs := cmp.Or(unix.Setxattr(film, tree.AccessACL, acl, 0), unix.Setxattr(film, "user.a=%3D", []byte("red"), 0))
		ok(t, cmp.Or(os.Link(film, "v/f00/seeded"), os.WriteFile("v/f00/holes", []byte("1"), 0o600), os.Truncate("v/f00/holes", 100<<20)))
		g, err := buildGuest(t.Context(), t, Options{File: machine + home + "/shop", WithData: true, Confirm: agree, LeaveOut: []string{"~/my 'media'/cache"}})
		ok(t, err)
		wantLog(t, saveAndStop)
		for _, c := range [][3]string{{"db", "/orders/rows", "all"}, {"db", "/wal/wal", "wal"}, {"db", "KEY", "$ecret"}, {"web", "/media/film", "film"}, {"web", "/media/cache/big", ""}} {
			if got := g.sees(t, c[0], c[1]); got != c[2] {
				t.Errorf("from %q, %s is %q", machine, c[1], got)
			}
		}
		wantIn(t, g.project(t).Services["web"].Image, "web:latest")
		wantIn(t, g.said.String(), "stranger keeps running", "volume live_orders", "stopped for", "start it again there: docker start db web",
			"boots, run there: docker update --restart=no web", "go back, run there: docker update --restart=always web && docker start db web")
		if ports := g.project(t).Services["web"].Ports; len(ports) != 1 || ports[0].Published != "81" {
			t.Errorf("web publishes %v", ports)
		}
		ok(t, g.Fs.Close())
		out, err := exec.Command("debugfs", "-R", "stat /var/lib/docker/volumes/live_db-wal/_data/seeded", g.disk).Output()
		if err = cmp.Or(err, noXattrs); err != nil {
			tooltest.Missing(t, "debugfs and extended attributes are needed: %v", err)
		}
		wantIn(t, string(out), "Links: 2", "Mode: 0660", tree.AccessACL, `user.a=%3D (3) = "red"`)
	}
}

// A stack is stopped only with consent. It runs again after a failure or an interruption, and when the user wishes.
func TestStackRunsAgain(t *testing.T) {
	const again = "stop db web\nstart db web\n"
	for name, c := range map[string]struct{ atStop, failure, log string }{
		"refused":     {"", "--yes", "save -- sha256:1\n"},
		"restart":     {"", "", saveAndStop + "start db web\n"},
		"vanished":    {"rm -rf v/f00", "f00", saveAndStop + again},
		"full":        {"yes | head -c 40M >v/f00/wal", "full", saveAndStop + again},
		"changing":    {`printf '#!/bin/sh\n/bin/tar "$@"; exit 1' >bin/tar; chmod +x bin/tar`, "--leave-out", saveAndStop + again},
		"revived":     {"rm stopped", "during the copy", saveAndStop + again},
		"unstoppable": {"exit 1", "exit status 1", "save -- sha256:1\nstop web\nstop web\nstart web\n"},
		"interrupted": {"if mkdir waits; then exec sleep 600; fi", "canceled", "save -- sha256:1\nstop web\nstop web\nstart web\n"},
	} {
		t.Run(name, func(t *testing.T) {
			home, _ := oldHost(t, runningStack)
			t.Setenv("AT_STOP", c.atStop)
			ctx, cancel := context.WithCancel(t.Context())
			go func() {
				defer cancel()
				for ctx.Err() == nil && unix.Access(home+"/waits", unix.F_OK) != nil {
					time.Sleep(10 * time.Millisecond)
				}
			}()
			o := Options{File: home + "/shop", WithData: true, Restart: name == "restart", Confirm: func(context.Context, string) bool { return name != "refused" }}
			if name != "interrupted" { // whose sleep would outlive the stand-in for ssh
				o.File = "ssh://localhost" + o.File
			}
			if _, err := buildGuest(ctx, t, o); (err == nil) != (c.failure == "") || err != nil && !strings.Contains(err.Error(), c.failure) {
				t.Errorf("got %v, want %q", err, c.failure)
			}
			wantLog(t, c.log)
		})
	}
}

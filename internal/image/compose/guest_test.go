// SPDX-License-Identifier: Apache-2.0

package compose

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// The check passes only if every service has its containers, and each is well or has finished its work.
func TestCheckContainers(t *testing.T) {
	home, _ := oldHost(t, `
-- docker.pid --
-- config --
services:
  db:
    restart: unless-stopped
  "off":
    scale: 0
  once:
    environment:
      restart: always
  web:
    deploy:
      replicas: 2
volumes:
  data:
-- containers/stopped/config.v2.json --
{"HasBeenManuallyStopped":true}
`)
	_, script, _ := strings.Cut(guestFiles, "check-containers --\n")
	script = strings.NewReplacer(guestDir, home, "/run/", home+"/", "/var/lib/docker", home).Replace(script)
	const db, once, web = "1 db a running Up 1 hour (healthy)\n", "2 once b exited Exited (0) 1 hour ago\n", "3 web c running Up 1 hour\n"
	const others = once + web + web
	for list, want := range map[string]bool{
		others + db: true,
		others + db + "4 gone d exited Exited (1) 1 hour ago": true,
		others: false,
		others + "1 db a exited Exited (0) 1 hour ago":           false,
		others + "1 db a running Up 1 hour (unhealthy)":          false,
		others + "1 db a paused Up 1 hour (Paused)":              false,
		others + "1 db a restarting Restarting (1) 1 second ago": false,
		db + once + web: false,
		db + once + web + "stopped web d exited Exited (0) 1 hour ago": false,
		db + once + web + "4 web d exited Exited (137) 1 hour ago":     false,
		"": false,
	} {
		ok(t, os.WriteFile("list", []byte(list), 0o600))
		out, err := exec.Command("sh", "-ec", "docker() { [ $1 = ps ] && cat list || cat config; }\n"+script).CombinedOutput()
		if (err == nil) != want {
			t.Errorf("%q: %v\n%s", list, err, out)
		}
	}
}

// Only the first start reads the Compose file. A later one starts the containers that ran when Docker ended, and no others, until they run.
// A job among them that ends at once is not repeated while another container fails to start.
func TestGuestComesBack(t *testing.T) {
	home, _ := oldHost(t, `
-- containers/db/config.v2.json --
{"State":{"Running":true}}
-- containers/web/config.v2.json --
{"State":{"Running":true}}
-- containers/brief/config.v2.json --
{"State":{"Running":true}}
-- containers/job/config.v2.json --
{"State":{"Running":false}}
-- docker --
case "$*" in
ps*running) [ ! -e $OLD/runs ] || cat $OLD/runs ;;
ps*) for id in brief web job db; do grep -qs $id $OLD/runs || echo $id; done ;;
compose*) echo $1 $2 >>$OLD/log ;;
start*) echo "$*" >>$OLD/log; [ $2 = brief ] || { [ $2 != "$FAILS" ] && echo $2 >>$OLD/runs; } ;;
esac
`)
	t.Setenv("OLD", home)
	_, script, _ := strings.Cut(guestFiles, "/usr/lib/tandem/compose --\n")
	script, _, _ = strings.Cut(script, "\n-- ")
	script = strings.NewReplacer(guestDir, home, "/var/lib/tandem", home, "/var/lib/docker", home, externals, "true").Replace(script)
	for _, step := range [][2]string{{"start", ""}, {"note", ""}, {"start", "db"}, {"start", ""}, {"start", ""}} {
		t.Setenv("FAILS", step[1])
		if out, err := exec.Command("sh", "-ec", "sync() { :; }; docker() { sh $OLD/docker \"$@\"; }\n"+script, "sh", step[0]).CombinedOutput(); (err == nil) != (step[1] == "") {
			t.Fatalf("%q: %v\n%s", step, err, out)
		}
	}
	wantLog(t, "compose up\nstart db\nstart web\nstart brief\nstart db\n")
}

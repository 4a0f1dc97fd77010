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

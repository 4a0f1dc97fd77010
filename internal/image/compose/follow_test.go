// SPDX-License-Identifier: Apache-2.0

package compose

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/override"
	"go.yaml.in/yaml/v4"

	"tandem/internal/image/ext4"
)

// shop is the rest of an old machine with the project shop.
const shop = `
-- image.json --
[{"Id": "sha256:1", "Architecture": "amd64", "Config": {"Env": ["PATH=/bin"], "Cmd": ["serve"], "User": "app"}}]
-- network.json --
[
{"Id": "n1", "Name": "shop_default", "Driver": "bridge", "IPAM": {"Config": [{"Subnet": "172.17.0.0/16", "Gateway": "172.17.0.1"}]}},
{"Id": "n2", "Name": "proxy", "Driver": "bridge"}]
-- volume.json --
[
{"Name": "shop_orders", "Driver": "local", "Mountpoint": "@/v/orders"}]
-- v/orders/rows --
all
-- shop/.env --
KEY=right
-- shop/prod.env --
TAG=2
-- shop/live/rows --
live
`

const (
	ordersMount = `Mounts: [{Type: volume, Name: shop_orders, Destination: /orders, RW: true}]`
	hasEnded    = `State: {Running: false, StartedAt: "2020-01-01T00:00:00Z", FinishedAt: "2020-01-02T00:00:00Z"}`
)

// containerOf returns what docker inspect says of a running container of a service of shop, with the fields in some YAML added.
func containerOf(t *testing.T, id, service, more string) string {
	var usual, other object
	ok(t, cmp.Or(yaml.Unmarshal([]byte("{"+more+"}"), &other), yaml.Unmarshal(fmt.Appendf(nil, `{Id: "%s", Name: /shop-%s-1, Image: "sha256:1", State: {Running: RUNS},
 Config: {Image: web, User: app, Env: [PATH=/bin], Labels: {com.docker.compose.project: shop, com.docker.compose.service: %[2]s,
  com.docker.compose.project.working_dir: "@/shop", com.docker.compose.project.config_files: "@/shop/compose.yaml"}},
 HostConfig: {NetworkMode: shop_default}, NetworkSettings: {Networks: {shop_default: {}}}}`, id, service), &usual)))
	if peek(other, "Config")["Cmd"] == nil {
		reach(usual, "Config")["Cmd"] = []any{"serve"}
	}
	merged, err := override.Merge(usual, other)
	ok(t, err)
	text, err := json.Marshal(merged)
	ok(t, err)
	return strings.Replace(string(text), `"RUNS"`, "RUNS", 1)
}

func oldShop(t *testing.T, compose, files string, containers ...string) Options {
	home, _ := oldHost(t, shop+"-- shop/compose.yaml --\n"+compose+"\n-- container.json --\n[\n"+strings.Join(containers, ",\n")+"]\n"+files)
	return Options{File: home + "/shop", WithData: true, Confirm: agree}
}

func moveShop(t *testing.T, compose, files string, containers ...string) *guest {
	t.Helper()
	g, err := buildGuest(t.Context(), t, oldShop(t, compose, files, containers...))
	ok(t, err)
	return g
}

// Where a container differs from the files, the guest gets what the container has. Where it agrees, nothing is added and nothing is said.
func TestContainersDecide(t *testing.T) {
	for _, c := range []struct{ agreeing, edited, container string }{
		{`user: "1000"`, `user: "0"`, `Config: {User: "1000"}`},
		{``, `user: root, privileged: true, cap_add: [SYS_ADMIN], ports: ["80:80"], volumes: ["./live:/d"]`, ``},
		{`command: [a, $$b]`, `command: [$$b, a]`, `Config: {Cmd: [a, $b]}`},
		{`ports: ["127.0.0.1:81:80"]`, `ports: ["81:80"]`, `HostConfig: {PortBindings: {80/tcp: [{HostIp: 127.0.0.1, HostPort: "81"}]}}`},
		{`environment: {A: ""}`, `environment: {B: b}`, `Config: {Env: [A=]}`},
		{`labels: {a: b}`, `labels: {a: c}`, `Config: {Labels: {a: b}}`},
		{`mem_limit: 1g`, `mem_limit: 2g`, `HostConfig: {Memory: 1073741824, MemorySwap: 2147483648}`},
		{`cpus: 0.1`, `cpus: 0.2`, `HostConfig: {NanoCpus: 100000001}`},
		{`restart: "on-failure:3"`, `restart: always`, `HostConfig: {RestartPolicy: {Name: on-failure, MaximumRetryCount: 3}}`},
		{`cap_drop: [MKNOD]`, ``, `HostConfig: {CapDrop: [CAP_MKNOD]}`},
		{`healthcheck: {test: ok, interval: 90s}`, `healthcheck: {disable: true}`, `Config: {Healthcheck: {Test: [CMD-SHELL, ok], Interval: 90000000000}}`},
		{`volumes: ["./live:/d:ro"]`, `volumes: ["./test:/d"]`, `Mounts: [{Type: bind, Source: "@/shop/live", Destination: /d}]`},
		{`networks: {default: {aliases: [sql]}}`, `networks: [default]`, `NetworkSettings: {Networks: {shop_default: {Aliases: [db, sql, shop-db-1]}}}`},
		{`expose: ["3000-3001"]`, `expose: ["4000"]`, `Config: {ExposedPorts: {3000-3001: {}}}`},
		{`container_name: ledger`, ``, `Name: /ledger`},
	} {
		var services []any
		for _, keys := range []string{c.agreeing, c.edited} {
			g := moveShop(t, "services: {db: {image: web, "+keys+"}}", "", containerOf(t, "1", "db", c.container))
			if warned := strings.Contains(g.said.String(), "warning"); warned != (keys == c.edited) {
				t.Errorf("%s: the build says:\n%s", keys, &g.said)
			}
			services = append(services, g.project(t).Services["db"])
		}
		if list := differences(plain(services[0]).(object), plain(services[1]).(object)); len(list) > 0 {
			t.Errorf("%s: %q", c.edited, list)
		}
	}
}

// The guest starts what ran, and the finished jobs that it waits for. It starts nothing else, and nothing twice.
func TestWhatDidNotRunStaysOff(t *testing.T) {
	g := moveShop(t, `services:
  db: {image: web}
  web: {image: web, depends_on: {migrate: {condition: service_completed_successfully}, cache: {condition: service_started}}}
  migrate: {image: web}
  cache: {image: web}
  mailer: {image: web}
  restore: {image: web}
  adminer: {image: web, profiles: [tools]}
  reset: {image: web, profiles: [tools]}`, "",
		containerOf(t, "1", "db", "Name: /0123456789ab_shop-db-1, State: {Running: false}"), containerOf(t, "2", "db", ""), containerOf(t, "3", "web", ""),
		containerOf(t, "4", "migrate", hasEnded), containerOf(t, "5", "mailer", hasEnded), containerOf(t, "6", "adminer", ""), containerOf(t, "7", "removed", ""),
		containerOf(t, "8", "forgotten", hasEnded+", HostConfig: {RestartPolicy: {Name: always}}"))
	wantStarted(t, g, "adminer db migrate removed web")
	wantIn(t, g.said.String(), "service restore does not run", "cache does not run", "service migrate runs once more", "0123456789ab_shop-db-1 does not run",
		"--restart=no shop-forgotten-1")
}

// Of a stack that is stopped, the guest starts what ran until the end.
func TestStoppedStack(t *testing.T) {
	const lately = `State: {Running: false, StartedAt: "2020-01-01T00:00:00Z", FinishedAt: "2020-06-01T00:00:00Z"}`
	g := moveShop(t, "services: {db: {image: web, restart: always}, mailer: {image: web}, job: {image: web}}", "-- job/config.v2.json --\n{}",
		containerOf(t, "1", "db", lately), containerOf(t, "2", "mailer", hasEnded), containerOf(t, "3", "job", lately+`, HostnamePath: "@/job/hostname"`),
		containerOf(t, "4", "removed", lately))
	wantStarted(t, g, "db removed")
	wantIn(t, g.said.String(), "run last (shop-db-1, shop-removed-1)")
	wantIn(t, g.project(t).Services["db"].Restart, "always")
}

// A move that finds no container needs data of the project. Without any, or after its directory was renamed, it names the projects that run.
func TestStackWithoutContainers(t *testing.T) {
	const refusal, warning = "no container and no data of shop2 (running there: shop from /", "warning: this host: it has no container of shop2 (running there: shop from /"
	for _, c := range []struct {
		mounts, volume string
		isRenamed      bool
		want           string
	}{
		{`"orders:/o"`, "", false, refusal},
		{`"orders:/o", "./missing:/m", "./empty:/e", "/proc:/p"`, "", true, refusal},
		{`"orders:/o", "./live:/d"`, "", true, "set COMPOSE_PROJECT_NAME=shop in .env"},
		{`"orders:/o", "./live:/d"`, "", false, warning},
		{`"orders:/o"`, "name: shop_orders", true, warning},
		{`"orders:/o"`, "name: shop_orders, external: true", false, warning},
	} {
		o := oldShop(t, "name: shop2\nservices: {db: {image: web, env_file: .env, volumes: ["+c.mounts+"]}}\nvolumes: {orders: {"+c.volume+"}}", "", containerOf(t, "1", "db", ""))
		o.File += "2"
		ok(t, cmp.Or(os.Rename("shop", "shop2"), os.Mkdir("shop2/empty", 0o755)))
		if !c.isRenamed {
			ok(t, os.Mkdir("shop", 0o755))
		}
		g, err := buildGuest(t.Context(), t, o)
		if wantIn(t, fmt.Sprint(&g.said, err), c.want); (err == nil) != (c.want == warning) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func wantStarted(t *testing.T, g *guest, want string) {
	t.Helper()
	var got []string
	for name, s := range g.project(t).Services {
		got = append(got, slices.Repeat([]string{name}, s.GetScale())...)
	}
	if slices.Sort(got); strings.Join(got, " ") != want {
		t.Errorf("the guest starts %q, want %s\n%s", got, want, &g.said)
	}
}

// A volume and a network stay what they are, whatever the files say now, and the guest's Docker gives the subnet to nobody else.
func TestVolumesAndNetworksStay(t *testing.T) {
	for _, files := range []string{`volumes: {orders: {driver_opts: {type: none, o: bind, device: "@/shop/live"}}}`, `volumes: {orders: {name: other}}`} {
		g := moveShop(t, `services: {db: {image: web, volumes: ["orders:/orders"]}}`+"\n"+files, "",
			containerOf(t, "1", "db", ordersMount+", NetworkSettings: {Networks: {n2: {}}}"))
		wantIn(t, g.sees(t, "db", "/orders/rows"), "all")
		wantIn(t, g.project(t).Networks["default"].Ipam.Config[0].Subnet, "172.17.0.0/16")
		wantIn(t, g.Text(externals), "-- proxy")
		if settings := g.Text("/etc/docker/daemon.json"); strings.Contains(settings, "172.17.") || !strings.Contains(settings, "172.18.") {
			t.Errorf("daemon.json is %s", settings)
		}
	}
}

// A container keeps the volumes that it took from another, and the namespace that it shares, when that one has been replaced.
func TestReplacedNeighbour(t *testing.T) {
	g := moveShop(t, "services: {db: {image: web, volumes_from: [data], pid: 'service:data'}, data: {image: web}}", "",
		containerOf(t, "1", "db", ordersMount+", HostConfig: {VolumesFrom: [gone], PidMode: 'container:gone'}"), containerOf(t, "2", "data", ""))
	if db := g.project(t).Services["db"]; len(db.VolumesFrom) > 0 || db.Pid != "service:data" || g.sees(t, "db", "/orders/rows") != "all" {
		t.Errorf("db has the volumes %v, those from %v, and the processes of %s", db.Volumes, db.VolumesFrom, db.Pid)
	}
}

// A container that reads .env gets the old one, with nothing added, also if Compose was given another.
func TestDotEnvStays(t *testing.T) {
	for _, file := range []string{"", "@/shop/prod.env"} {
		g := moveShop(t, "services: {db: {image: web, env_file: .env}}", "",
			containerOf(t, "1", "db", `Config: {Env: [KEY=right], Labels: {com.docker.compose.project.environment_file: "`+file+`"}}`))
		if files := g.project(t).Services["db"].EnvFiles; len(files) != 1 || g.Text(files[0].Path) != "KEY=right\n" {
			t.Errorf("with %q, the container reads %v", file, files)
		}
	}
}

// What a container has written outside its mounts waits for it in the guest, even if it wrote that as it stopped. Only --leave-out drops it.
func TestOwnFilesArrive(t *testing.T) {
	const layers = "-- diff1 --\nA /app\nA /app/a\nb\nC /etc\nD /etc/issue\n-- late/app/x --\nbooks\n-- late/etc/unchanged --\n-- diff2 --\nC /run\nA /run/lock\n-- layer2/run/lock --\n"
	const dir = waitingFiles + "/shop-db-1/layer"
	for _, leaveOut := range [][]string{nil, {"container:shop-db-1"}} {
		o := oldShop(t, "services: {db: {image: web}, quiet: {image: web}}", layers, containerOf(t, "1", "db", ""), containerOf(t, "2", "quiet", ""))
		ok(t, os.Rename("late/app/x", "late/app/a\nb"))
		t.Setenv("AT_STOP", "mv late layer1")
		o.LeaveOut = leaveOut
		g, err := buildGuest(t.Context(), t, o)
		ok(t, err)
		if leaveOut != nil {
			if wantIn(t, g.said.String(), "starts without"); g.Exists(waitingFiles) {
				t.Error("the files were copied in spite of --leave-out")
			}
			continue
		}
		whiteout, _, _ := g.Fs.Stat(dir + "/etc/issue")
		if wantIn(t, g.Text(dir+"/app/a\nb"), "books"); whiteout != ext4.Char || g.Exists(dir+"/etc/unchanged") || g.Exists(waitingFiles+"/shop-quiet-1") {
			t.Errorf("the layers are not what the containers have changed\n%s", &g.said)
		}
	}
}

// A directory that was replaced under a running container is not taken for its data.
func TestReplacedMount(t *testing.T) {
	const source = "@/shop/live" // this process is the container, and has another directory at /proc
	o := oldShop(t, `services: {db: {image: web, volumes: ["`+source+`:/proc"]}}`, "",
		containerOf(t, "1", "db", fmt.Sprintf(`State: {Pid: %d}, Mounts: [{Type: bind, Source: "%s", Destination: /proc, RW: true}]`, os.Getpid(), source)))
	_, err := buildGuest(t.Context(), t, o)
	wantIn(t, fmt.Sprint(err), "is no longer at")
	o.LeaveOut = []string{"./live"}
	_, err = buildGuest(t.Context(), t, o)
	ok(t, err)
}

// The plan names the jobs, containers and sockets that touch the stack, and no others.
func TestWhatStaysBehind(t *testing.T) {
	const units = "-- .config/systemd/user/"
	g := moveShop(t, `services: {db: {image: web, build: ./source, volumes: ["/run/mysqld:/s", "@/letsencrypt:/tls"], extra_hosts: ["here:host-gateway"]}}`,
		units+"dump.service --\nExecStart=@/dump.sh\n-- dump.sh --\n#!/bin/sh\ndocker exec shop-db-1 dump\n-- letsencrypt/key --\n"+
			units+"boot.service --\nWorkingDirectory=@/shop\nExecStart=docker compose up\n"+
			units+"app@shop.service --\nExecStart=-/usr/bin/docker compose -f @/%i/compose.yaml up\n"+
			units+"below.service --\nWorkingDirectory=@/shop/other\nExecStart=docker compose up\n"+
			units+"renew.service --\nExecStart=certbot renew\n"+
			units+"unrelated.service --\n# not @/shop\nExecStart=docker restart shop-db-10 @/shopping\n",
		containerOf(t, "1", "db", `HostConfig: {ExtraHosts: ["here:host-gateway"]},
 Mounts: [{Type: bind, Source: /run/mysqld, Destination: /s, RW: true}, {Type: bind, Source: "@/letsencrypt", Destination: /tls, RW: true}]`),
		`{"Id": "2", "Name": "/mqtt", "NetworkSettings": {"Networks": {"shop_default": {}}}}`,
		`{"Id": "3", "Name": "/unrelated", "NetworkSettings": {"Networks": {"bridge": {}}}}`)
	plan, advice, _ := strings.Cut(g.said.String(), "stopping")
	wantIn(t, plan, "dump.service stays there, and uses shop-db-1", "boot.service stays", "renew.service stays there, and renews", "mqtt stays there", "/run/mysqld is for sockets",
		"./source is not copied", "as here")
	if wantIn(t, advice, "boot.service can start the stack", "app@shop.service can start"); strings.Contains(plan, "unrelated") || strings.Contains(advice, "below") || strings.Contains(advice, "down") {
		t.Errorf("the build says:\n%s", &g.said)
	}
}

// The plan names the settings that have the old machine's address, without their values, and a tag that has moved to another image.
func TestOldAddressAndMovedTag(t *testing.T) {
	o := oldShop(t, "services: {db: {image: web}}", "-- bin/retagged --\n#!/bin/sh\n"+`case "$*" in "image inspect"*web*) echo '[{"Id": "sha256:2"}]' ;; *) exec real-docker "$@" ;; esac`,
		containerOf(t, "1", "db", `Config: {Env: ["URL=http://ada:hush@192.0.2.9:80/", OTHER=192.0.2.90]},
 HostConfig: {ExtraHosts: ["nas:192.0.2.9"], PortBindings: {80/tcp: [{HostIp: 192.0.2.9, HostPort: "80"}]}}`))
	ok(t, cmp.Or(os.Rename("bin/docker", "bin/real-docker"), os.Rename("bin/retagged", "bin/docker"), os.Chmod("bin/docker", 0o755)))
	g, err := buildGuest(t.Context(), t, o)
	ok(t, err)
	wantIn(t, g.said.String(), "give the VM that address", "192.0.2.9 in the variable URL, the extra host nas:", "that tag now names another image")
	if strings.Contains(g.said.String(), "hush") {
		t.Errorf("the build shows a password:\n%s", &g.said)
	}
}

// If the file that a stack was started from is gone, the build asks for that file.
func TestComposeFileIsGone(t *testing.T) {
	o := oldShop(t, "", "", containerOf(t, "1", "db", ""))
	ok(t, os.Remove("shop/compose.yaml"))
	_, err := buildGuest(t.Context(), t, o)
	wantIn(t, fmt.Sprint(err), "compose.yaml, which is gone: put that file back")
}

// A unit that runs Compose in the foreground ends when the containers stop, and systemd then runs its other commands. If those remove
// the containers, the stack is not stopped. Any other job that removes them gets a warning.
func TestJobThatRemovesContainers(t *testing.T) {
	const refusal, warning = "would remove", "can remove"
	for commands, want := range map[string]string{
		"ExecStart=docker compose up\nExecStop=docker compose down -v":                    refusal,
		"ExecStartPre=docker-compose rm -f\nExecStart=docker-compose up --remove-orphans": refusal,
		"ExecStart=docker compose up\nExecStopPost=docker system prune -f":                refusal,
		"ExecStart=docker compose up --build -d\nExecStop=docker compose down":            warning,
		"ExecStart=docker compose up\nExecStop=docker compose stop\nExecStop=rm lock":     "",
	} {
		o := oldShop(t, "services: {db: {image: web}}", "-- .config/systemd/user/shop.service --\nWorkingDirectory=@/shop\n"+commands, containerOf(t, "1", "db", ""))
		g, err := buildGuest(t.Context(), t, o)
		if want == refusal {
			wantIn(t, fmt.Sprint(err), "shop.service", refusal)
			wantLog(t, "")
		} else if plan, _, _ := strings.Cut(g.said.String(), "stopping"); err != nil || strings.Contains(plan, warning) != (want == warning) {
			t.Errorf("%q: %v\n%s", commands, err, &g.said)
		}
	}
}

// A stack is not stopped while systemd would start it again. The drop-ins of its unit count, and so does what systemd says of the unit.
func TestUnitThatRestartsStack(t *testing.T) {
	const (
		up, always = "ExecStart=docker compose up\n", "Restart=always\n"
		dropIn     = "-- .config/systemd/user/shop.service.d/override.conf --\n"
		refusal    = "shop.service would start the stack again"
	)
	for unit, want := range map[string]string{
		up + always:                                 refusal,
		up + "Restart = on-failure":                 refusal,
		up + dropIn + always:                        refusal,
		"ExecStart=docker compose up -d\n" + always: refusal,
		"ExecStart=docker start -a shop-db-1\nRestart=on-failure":                 refusal,
		up + dropIn + "ExecStop=docker compose down":                              "would remove",
		up + "Restart=no\nNeedDaemonReload=yes":                                   "has changed since systemd read it",
		up + always + "ActiveState=inactive":                                      "",
		up + always + dropIn + "Restart=no":                                       "",
		up + "#" + always:                                                         "",
		"ExecStart=docker compose up -d\nRemainAfterExit=yes\nRestart=on-failure": "",
	} {
		o := oldShop(t, "services: {db: {image: web}}", "-- .config/systemd/user/shop.service --\nWorkingDirectory=@/shop\n"+unit, containerOf(t, "1", "db", ""))
		if _, err := buildGuest(t.Context(), t, o); (err == nil) != (want == "") {
			t.Errorf("%q: got %v, want %q", unit, err, want)
		} else if err != nil {
			wantIn(t, err.Error(), want, "systemctl daemon-reload")
			wantLog(t, "")
		}
	}
}

// The command that keeps a stack off also stops its unit, but only if that can delete nothing. The command that goes back never starts the unit.
func TestAdviceForUnit(t *testing.T) {
	for commands, want := range map[string]string{
		"":                                       "disable --now -- shop.service",
		"ExecStop=-/usr/bin/docker compose stop": "disable --now -- shop.service",
		"ExecStop=docker compose down":           "disable -- shop.service",
		"ActiveState=":                           "disable -- shop.service", // systemd does not run
		"ExecStopPost=/opt/clean-up":             "disable -- shop.service",
		"NeedDaemonReload=yes":                   "disable -- shop.service",
	} {
		g := moveShop(t, "services: {db: {image: web}}", "-- .config/systemd/user/shop.service --\nWorkingDirectory=@/shop\nExecStart=docker compose up -d\nActiveState=active\n"+commands,
			containerOf(t, "1", "db", ""))
		g.build.stack.jobs[0].Enabled = true // as a unit of the system would be
		g.build.pause.advise()
		wantIn(t, g.said.String(), "the guest starts it by itself", want, "systemctl enable -- shop.service && ")
		wantIn(t, g.build.pause.startedAgain().Error(), "shop.service or something else started")
	}
}

// An ssh user's commands go through sudo, with a password if it needs one, and so do the commands that are printed.
func TestSudo(t *testing.T) {
	const programs = `
-- bin/id --
#!/bin/sh
echo 1000
-- bin/sudo --
#!/bin/sh
[ "$1" = -n ] || read -r typed
[ "$typed" = "$NEEDED" ] || { echo "sudo: wrong password" >&2; exit 1; }
while [ "$1" != -- ]; do shift; done
shift; ROOT=1 exec "$@"
-- bin/guard --
#!/bin/sh
[ "$ROOT" ] && exec real-docker "$@"
`
	for _, c := range []struct{ needed, typed, failure string }{{}, {"it's", "it's", ""}, {"a", "b", "check the password"}, {"a", "", "a user with sudo"}} {
		o := oldShop(t, "services: {db: {image: web}}", programs, containerOf(t, "1", "db", ""))
		ok(t, cmp.Or(os.Rename("bin/docker", "bin/real-docker"), os.Rename("bin/guard", "bin/docker"), os.Chmod("bin/docker", 0o755), os.Chmod("bin/id", 0o755), os.Chmod("bin/sudo", 0o755)))
		t.Setenv("NEEDED", c.needed)
		o.File, o.SudoPassword = "ssh://ada@localhost"+o.File, func(context.Context, string) string { return c.typed }
		if g, err := buildGuest(t.Context(), t, o); c.failure != "" {
			wantIn(t, fmt.Sprint(err), c.failure)
		} else {
			ok(t, err)
			wantIn(t, g.said.String(), "sudo docker start shop-db-1")
		}
	}
}

// The comparison shows every field that differs, also one that tandem does not know, but not the value of a variable.
func TestComparison(t *testing.T) {
	const same = "equal those"
	g := moveShop(t, "services: {db: {image: web}}", "", containerOf(t, "1", "db", `HostConfig: {LogConfig: {Type: json-file}}`))
	for more, want := range map[string]string{
		`Created: now, Driver: zfs, Config: {Hostname: "2"}, HostConfig: {Dns: [], LogConfig: {Type: json-file, Config: {max-size: 20m}}}`: same,
		`HostConfig: {NewLimit: 5}`:                  "HostConfig.NewLimit is unset, and will be 5",
		`Config: {Env: [KEY=hush]}`:                  "Config.Env.KEY differs",
		`Name: /other`:                               "Name is shop-db-1",
		ordersMount:                                  "Mounts./orders.Source is unset",
		`NetworkSettings: {Networks: {another: {}}}`: "Networks.another.Connected",
	} {
		g.said.Reset()
		ok(t, g.build.compare([]byte("["+strings.Replace(containerOf(t, "2", "db", more), "RUNS", "false", 1)+"]\n\n\n")))
		if wantIn(t, g.said.String(), want); strings.Contains(g.said.String(), "hush") || want != same && strings.Contains(g.said.String(), same) {
			t.Errorf("%s: the build says:\n%s", more, &g.said)
		}
	}
	if g.build.compare([]byte("[null, 1]")) == nil {
		t.Error("a broken answer has passed")
	}
}

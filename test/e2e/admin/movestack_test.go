// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package admin

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/txtar"

	"tandem/internal/base/tier"
	"tandem/internal/image"
	"tandem/test/lab"
)

// oldStack has a named, an anonymous and an external volume, and bind mounts inside and outside its directory.
const oldStack = `
-- docker-compose.yml --
include: [broker.yml]
services:
  db:
    image: localhost/stack:1
    user: postgres
    command: sh -c '[ -d "$$PGDATA" ] || { initdb --no-locale && echo host all all all trust >>$$PGDATA/pg_hba.conf; }; exec postgres -h "*" -k /tmp'
    environment: {PGDATA: /var/lib/postgresql/data}
    stop_signal: SIGINT
    stop_grace_period: 3m
    volumes: [orders:/var/lib/postgresql]
    restart: unless-stopped
  web:
    image: localhost/stack:1
    command: busybox httpd -f -h /site
    init: true
    environment: [GREETING]
    volumes: [./site:/site, ~/media:/media, uploads:/uploads, /etc/timezone:/etc/timezone:ro]
    networks: [default, proxy]
    depends_on: [db]
    restart: unless-stopped
volumes: {orders: {}, uploads: {external: true}}
networks: {proxy: {external: true}}
-- docker-compose.override.yml --
services: {web: {ports: ["80:80"]}}
-- broker.yml --
services:
  broker:
    image: localhost/stack:1
    command: mosquitto -c /broker.conf
    volumes: [/queue, ./broker.conf:/broker.conf:ro]
    restart: unless-stopped
-- broker.conf --
user root
persistence true
persistence_location /queue/
-- site/cgi-bin/order --
#!/bin/sh
printf 'Content-Type: text/plain\r\n\r\n'
psql -h db -U postgres -qtAc 'create table if not exists orders (id serial); insert into orders default values returning id' 2>/dev/null
`

// stackFacts prints what must be the same after the move.
const stackFacts = `docker exec shop-broker-1 mosquitto_sub -t motto -C 1 -W 60
	docker inspect -f '{{.Image}} {{.AppArmorProfile}} {{.Config.Hostname}}' shop-db-1
	docker network inspect -f '{{(index .IPAM.Config 0).Subnet}}' proxy
	docker exec shop-web-1 sh -ec 'echo "$GREETING"; cat /etc/timezone /uploads/file; test ! -e /etc/issue; test "$(ls /etc/default)" = only
		cd /media; stat -c "%n %a %u %h %s %y" . *; du holes; getfattr -d -m - . *'`

// saveImage makes FILE.tar, as docker save would, of a guest's disk. A second layer removes a file and replaces a directory.
const saveImage = `mkdir -p $0/1 $0/2/etc/default; cd $0; debugfs -R 'rdump / 1' $1/disk.raw
	rm -rf 1/usr/lib/*/libLLVM* 1/usr/lib/*/libz3* 1/usr/lib/*/perl* 1/usr/lib/*/gconv 1/usr/lib/postgresql/*/lib/bitcode 1/usr/share/perl 1/usr/share/i18n
	chmod 1777 1/tmp; touch 2/etc/.wh.issue 2/etc/default/.wh..wh..opq 2/etc/default/only
	for n in 1 2; do tar -C $n --numeric-owner -cf $n.tar .; done
	printf '{"architecture":"amd64","os":"linux","config":{"Env":["PATH=/%s:/usr/sbin:/usr/bin"]},"rootfs":{"type":"layers","diff_ids":["sha256:%s","sha256:%s"]}}' \
		"$(cd 1; echo usr/lib/postgresql/*/bin)" $(sha256sum 1.tar 2.tar | cut -c-64) >config.json
	echo '[{"Config":"config.json","RepoTags":["localhost/stack:1"],"Layers":["1.tar","2.tar"]}]' >manifest.json
	tar -cf $0.tar manifest.json config.json 1.tar 2.tar`

// stackMove is a cluster in which the VM twin is the old Docker host, and home the new one.
type stackMove struct {
	*serverLife
	orders []string // that a client has seen committed
	facts  string
}

// A stack that takes orders is moved out of another Docker host with all that it has. It then survives a power cut and a reboot,
// and its database comes back by put-back.
func TestMoveStack(t *testing.T) {
	tier.Trial(t)
	s := &stackMove{serverLife: &serverLife{Lab: lab.New(t, lab.ThreeMachines...)}}
	s.buildOldHost()
	s.DriveSize = "64G"
	s.Flags["a"], s.Flags["b"] = []string{"--memory", "4G"}, []string{"--memory", "4G"}
	s.Equip(lab.LANNetwork)
	s.Found(lab.Network, lab.ThreeMachines...)
	s.Must(os.Mkdir(s.Path("nas"), 0o755))
	s.AddArchive(s.Path("nas"))
	s.startOldStack()
	stopped := s.move()

	s.Ask("a", "create", "home", "--image", s.Path("home"), "--disk", "replicated", "--ft", "--start", "--timeout", "5s", "--archive", "offsite",
		"--network", lab.LANNetwork, "--append", "tandem.ip="+lab.LANGuest+"/24,10.99.0.1,10.99.0.1")
	moved := len(s.orders)
	s.hasAll("the move")

	host := s.VM("w", "home").Primary.Node
	s.PowerOff(host)
	s.AwaitDown(host)
	s.PowerOn(host)
	s.hasAll("a power cut")

	boot := s.in("home", "cat /proc/sys/kernel/random/boot_id; "+rebootSoon+" 2>/dev/null")
	s.awaitGuest("home", "! grep "+boot+" /proc/sys/kernel/random/boot_id")
	s.hasAll("a reboot")

	const volume = "/var/lib/docker/volumes/shop_orders/_data"
	s.in("home", "docker compose stop db; sync; ! check-containers")
	good := time.Now()
	s.in("home", "sleep 2; rm -r "+volume+"/data/base/5 "+volume+"/data/global; sync")
	s.Archived("w", "home", time.Now())
	s.Ask("a", "archive", "put-back", "home", volume, "--at", lab.TimeArgument(good), "--remove-added")
	s.in("home", "docker compose start db")
	s.hasAll("put-back")
	lab.Report(t, "All %d committed rows arrived, and the old stack was stopped for %s.", moved, stopped)
}

func (s *stackMove) buildOldHost() {
	tandem := lab.Binary(s.T)
	s.Run(tandem, "image", "build", s.Path("programs"), "--arch", "amd64", "--unpack-only", "--packages", "postgresql,mosquitto,mosquitto-clients,acl,attr,libcap2-bin")
	s.Run("sh", "-ec", saveImage, s.Path("stack"), s.Path("programs"))
	s.Run("ssh-keygen", "-q", "-N", "", "-t", "ed25519", "-f", s.Path("id"))
	s.Must(txtar.Write(txtar.Parse([]byte(oldStack)), s.Path("other", "shop")))
	s.Must(os.WriteFile(s.Path("other", "compose.yaml"), []byte("services: {idle: {image: localhost/stack:1, init: true, command: sleep inf, network_mode: bridge, volumes: [./shop:/shop]}}"), 0o644))
	s.Run(tandem, "image", "build", s.Path("old"), "--compose", s.Path("other"), "--load", s.Path("stack.tar"), "--ssh-key", s.Path("id.pub"), "--time-zone", "Asia/Tokyo", "--skip-check")
}

func (s *stackMove) startOldStack() {
	s.Ask("a", "create", "twin", "--image", s.Path("old"), "--disk", "replicated", "--start", "--network", "tap:twin0,bridge=br0", "--append", "tandem.ip=10.99.0.51/24")
	s.awaitGuest("twin", hasBooted)
	s.in("twin", "resolvectl dns eth0 10.99.0.1") // as a late DHCP server would
	s.awaitGuest("twin", "docker exec other-idle-1 cat /etc/resolv.conf | grep 'nameserver 10.99.0.1'")
	s.in("twin", `cp -r shop /srv; cd /srv/shop; chmod +x site/cgi-bin/order; docker volume create uploads; docker network create --subnet 172.30.7.0/24 proxy
		GREETING='only in this $hell' docker compose up --detach
		docker exec shop-web-1 sh -ec 'echo upload >/uploads/file; cd /media; echo 1 >film; ln film seeded; chown 33 film; setcap cap_net_raw+p film
			setfacl -m u:70000:rw film; setfacl -dm g:5:r .; setfattr -n user.tag -v red film; truncate -s 3G holes; echo end >>holes; sync'
		docker exec shop-broker-1 mosquitto_pub -t motto -m retained -r
		docker commit other-idle-1 localhost/stack:1`) // the name moves on, as after a pull
	if s.facts = s.in("twin", stackFacts); s.T.Failed() || !strings.Contains(s.facts, "docker-default") || !strings.Contains(s.facts, "Asia/Tokyo") {
		s.T.Fatalf("the old stack has:\n%s", s.facts)
	}
	s.T.Log(s.facts)
	s.UntilEvery("the first order", serverWait, 5*time.Second, func() bool { return s.order("10.99.0.51") })
}

func (s *stackMove) order(address string) bool {
	out, _ := s.onLAN("curl", "-fsm60", "http://"+address+"/cgi-bin/order").Output()
	s.orders = append(s.orders, strings.Fields(string(out))...)
	return len(out) > 0
}

// move builds the image while a client keeps ordering.
func (s *stackMove) move() (stopped string) {
	s.Must(os.Mkdir(s.Path("bin"), 0o755))
	s.Must(os.WriteFile(s.Path("bin", "ssh"), fmt.Appendf(nil, "#!/bin/sh\nexec %s -F none -i %s -o UserKnownHostsFile=%s \"$@\"\n",
		lab.Must(exec.LookPath("ssh")), s.Path("id"), s.Path("known_hosts")), 0o755))
	done := make(chan string, 1)
	go func() {
		done <- s.output(s.onLAN("env", "PATH="+s.Path("bin")+":"+os.Getenv("PATH"), lab.Binary(s.T), "image", "build", s.Path("home"),
			"--compose", "ssh://root@10.99.0.51/srv/shop", "--with-data", "--yes", "--offline", "--ssh-key", s.Path("id.pub")))
	}()
	for ; len(done) == 0; time.Sleep(2 * time.Second) {
		s.order("10.99.0.51")
	}
	said := <-done
	s.T.Log(said)
	if left := s.in("twin", "docker ps --format '{{.Names}}'"); left != "other-idle-1" || s.T.Failed() {
		s.T.Fatalf("after the move, the old host runs %q", left)
	}
	s.Run("e2fsck", "-fn", image.DiskPath(s.Path("home")))
	s.Ask("a", "stop", "twin", "--yes")
	return regexp.MustCompile(`stopped for (\S+ s)`).FindStringSubmatch(said)[1]
}

func (s *stackMove) hasAll(after string) {
	s.T.Helper()
	s.awaitGuest("home", hasBooted)
	s.awaitProtection()
	s.UntilEvery("an order", serverWait, 5*time.Second, func() bool { return s.order(lab.LANGuest) })
	rows := strings.Fields(s.in("home", "docker exec shop-db-1 psql -h /tmp -tAc 'select id from orders'"))
	if len(rows) < len(s.orders) || slices.ContainsFunc(s.orders, func(id string) bool { return !slices.Contains(rows, id) }) {
		s.T.Errorf("after %s, the orders are %v, want %v", after, rows, s.orders)
	}
	if got := s.in("home", "systemctl --failed --no-legend; docker volume ls -qf label=com.docker.compose.project=shop | grep -q shop_orders; "+stackFacts); got != s.facts {
		s.T.Errorf("after %s, the stack has:\n%s\nwant:\n%s", after, got, s.facts)
	}
	s.T.Log("checked after", after)
}

// What tandem adapts passes the guest's Compose and Docker, and what either refuses ends the build.
func TestGuestJudgesProject(t *testing.T) {
	tier.Trial(t)
	dir := t.TempDir()
	lab.Must(exec.Command("sh", "-ec", saveImage+"; echo 'A=$1' >../a.env", dir+"/stack", lab.GuestFor(t, image.AMD64)).Output())
	for keys, refusal := range map[string]string{
		`env_file: [{path: a.env, format: raw}], pull_policy: daily, cpus: 2, logging: {options: {max-file: "1"}}, networks: {default: {interface_name: lan0}}`: "",
		`post_start: [{command: id}]`:                        "post_start",
		`logging: {driver: local, options: {max-file: "1"}}`: "max file",
	} {
		if err := os.WriteFile(dir+"/compose.yaml", []byte("services: {app: {image: localhost/stack:1, "+keys+"}}"), 0o644); err != nil {
			t.Fatal(err)
		}
		out, err := exec.Command(lab.Binary(t), "image", "build", dir+"/image", "--compose", dir, "--load", dir+"/stack.tar").CombinedOutput()
		if t.Logf("%s", out); (err == nil) != (refusal == "") || !strings.Contains(string(out), refusal) {
			t.Errorf("%s: got %v, want %q", keys, err, refusal)
		}
	}
}

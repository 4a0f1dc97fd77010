// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package admin

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"tandem/internal/base/tier"
	"tandem/internal/image/origin"
	"tandem/test/lab"
)

// stackKeys are what a generated service may have. Each row has some values for one key, in which # is the service's number.
var stackKeys = [][]string{
	{`user: "1000"`, `user: "${OWNER:-0}:5"`},
	{`command: [sh, -c, "sleep 9999", "--stage=${STAGE:-test}"]`, `command: sleep 8888`, `entrypoint: [sleep, "7777"]`},
	{`environment: {A: "1", FROM_IMAGE: own}`, `environment: ["STAGE=${STAGE:-none}", "PRICE=5 $$", EMPTY=]`},
	{`env_file: .env`, `env_file: [more.env]`},
	{`ports: ["${LISTEN:-0.0.0.0}:808#:80"]`, `ports: ["127.0.0.1:909#:53/udp", "707#:70"]`, `expose: ["3000-3001"]`},
	{`volumes: ["orders:/data"]`, `volumes: ["./${STAGE:-test}:/data", "/srv/media:/media:ro"]`, `volumes: ["/data", "other:/media"]`},
	{`restart: always`, `restart: unless-stopped`, `restart: "on-failure:3"`},
	{`networks: [back]`, `networks: {default: {aliases: [alias#]}, back: {}}`, `networks: {fixed: {ipv4_address: 10.7.0.1#}}`, `network_mode: bridge`, `network_mode: none`},
	{`healthcheck: {test: "true", interval: 1s}`, `healthcheck: {test: [CMD, "true"], retries: 2, interval: 2s}`},
	{`labels: {tier: front, empty: ""}`, `labels: ["stage=${STAGE:-test}"]`},
	{`cap_add: [NET_ADMIN]`, `cap_drop: [NET_RAW, MKNOD]`, `security_opt: ["no-new-privileges:true"]`},
	{`ulimits: {nofile: {soft: 900, hard: 1000}}`, `ulimits: {nofile: 800}`, `shm_size: 32m`},
	{`extra_hosts: ["nas:10.1.1.1"]`, `dns: [10.1.1.53]`, `hostname: host#`},
	{`secrets: [token]`, `tmpfs: ["/scratch:size=1m"]`, `working_dir: /work`},
	{`stop_grace_period: 20s`, `logging: {driver: local}`, `sysctls: {net.core.somaxconn: 77}`},
}

// stackStarts are ways to start a stack. The first is the plain one.
var stackStarts = []string{
	"docker compose up -d",
	"LISTEN=127.0.0.1 OWNER=1000 STAGE=live docker compose up -d",
	"docker compose --env-file prod.env up -d",
	"docker compose -p live up -d",
	"cp compose.yaml prod.yml; docker compose -f prod.yml up -d s0 s1",
}

// stackMishaps happen to a stack that runs. $c is a container of the service s1, $p the project, and next.yaml a later version of its file.
var stackMishaps = []string{
	"cp next.yaml compose.yaml",
	"cp next.yaml compose.yaml; docker compose -p $p up -d --no-deps s0",
	`sed -i '/^  s1:/d; s/, depends_on: .s1.//' compose.yaml`,
	"sed -i 's|orders: {}|orders: {driver_opts: {type: none, o: bind, device: /srv/media}}|' compose.yaml",
	"echo KEY=changed >.env; echo NEW=1 >>more.env",
	"docker stop $c",
	"docker rm -f $c",
	"docker update --restart=always $c",
	"docker rename $c renamed",
	"docker network create proxy; docker network connect --alias site proxy $c || true",
	"docker create --name 0123456789ab_$c $(docker inspect -f '{{range $k, $v := .Config.Labels}}-l {{$k}}={{$v}} {{end}}' $c) box:1",
	"docker commit $c box:1",
	`printf '[Service]\nWorkingDirectory=/srv/shop\nExecStart=docker compose up\n[Install]\nWantedBy=multi-user.target\n' >/etc/systemd/system/shop.service; systemctl enable shop`,
	"sed -i '/^services:/a\\  restore: {image: \"box:1\", command: rm /data/rows, volumes: [\"orders:/data\"]}' compose.yaml",
	"docker compose -p $p -f next.yaml up -d --no-deps --no-recreate --scale s2=2 s2 || true", // which some ports and addresses forbid
	"docker exec -u0 $c sh -c 'mkdir -p /app; echo books >/app/rows; rm /bin/vi'",
}

const (
	prepareOldHost = `mkdir -p /tmp/box/bin /srv/shop /srv/media; cd /tmp/box; cp /usr/bin/busybox bin; for a in $(bin/busybox --list); do [ -e bin/$a ] || ln -s busybox bin/$a; done
		tar -c . | docker import -c 'CMD ["sleep", "9999"]' -c 'ENV FROM_IMAGE=yes PATH=/bin' -c 'LABEL maker=us' -c 'VOLUME /state' -c 'EXPOSE 80' - box:1
		docker network create wiki_default; cd /srv/shop; echo KEY=right >.env; echo STAGE=prod >prod.env; echo MORE=1 >more.env; echo secret >token; echo film >../media/rows`

	findVictim = `cd /srv/shop; set -- $(docker ps --filter label=com.docker.compose.service=s1 --format '{{.Names}} {{.Label "com.docker.compose.project"}}'); c=$1 p=$2; `

	writeData = `for c in $(docker ps --format '{{.Names}}'); do docker exec -u0 $c sh -c "for d in /data /state; do [ ! -d \$d ] || echo $c >>\$d/rows; done"; done`

	// describeStack prints what the running containers are, seen from Docker and from within. It shares no code with the build's comparison.
	describeStack = `for c in $(docker ps --format '{{.Names}}' | sort); do
		docker inspect -f 'CONTAINER {{.Name}} {{.Image}} {{.Path}} {{.Args}} {{with .Config}}{{index . "StopTimeout"}} {{index . "Healthcheck"}} {{.ExposedPorts}}
			{{range $k, $v := .Labels}}{{if ne (printf "%.10s" $k) "com.docker"}}{{$k}}={{$v}} {{end}}{{end}}{{end}}
			{{with .HostConfig}}{{.PortBindings}} {{.RestartPolicy}} {{.LogConfig.Type}} {{range .Dns}}{{.}}{{end}}{{end}}
			{{range $k, $v := .NetworkSettings.Networks}}{{$k}} {{$v.Gateway}} {{with $v.IPAMConfig}}{{.IPv4Address}}{{end}}
			{{range $v.Aliases}}{{if eq (printf "%.4s" .) "alia" "site"}}{{.}}{{end}}{{end}}{{end}}' $c
		docker exec $c sh -c 'id; pwd; hostname | grep host; env | grep -v ^HOSTNAME= | sort; ulimit -n; grep -E "CapBnd|NoNewPrivs" /proc/self/status; grep nas /etc/hosts; ls /bin/vi
			cat /proc/sys/net/core/somaxconn; df /dev/shm /scratch | cut -c-32; grep -E " /(data|media) " /proc/mounts | cut -d" " -f2,4 | cut -d, -f1 | sort
			grep . /data/rows /media/rows /state/rows /app/rows /run/secrets/token; true' 2>/dev/null
	done`
)

func generateStack(r *rand.Rand) string {
	text := "services:\n"
	for n := range 3 {
		keys := []string{`image: "box:1"`, "init: true"}
		for _, values := range stackKeys {
			if r.IntN(2) == 0 {
				keys = append(keys, values[r.IntN(len(values))])
			}
		}
		if n == 2 && r.IntN(2) == 0 {
			keys = append(keys, "depends_on: [s1]")
		}
		text += fmt.Sprintf("  s%d: {%s}\n", n, strings.ReplaceAll(strings.Join(keys, ", "), "#", fmt.Sprint(n)))
	}
	return text + "volumes: {orders: {}, other: {}}\nsecrets: {token: {file: ./token}}\nnetworks: {back: {}, fixed: {ipam: {config: [{subnet: 10.7.0.0/24}]}}}\n"
}

// Stacks from a seed are started, edited and half updated on a real Docker, and then moved. The guest's containers equal the old ones unless the
// build has named them, also after a power cut with a broken Compose file. A plain stack gets no warning.
// The printed commands keep the old stack off over a boot, and undo that.
func TestMovedStackIsTheSame(t *testing.T) {
	tier.Trial(t)
	dir := t.TempDir()
	lab.Must(exec.Command("ssh-keygen", "-q", "-N", "", "-t", "ed25519", "-f", dir+"/id").Output())
	if out, err := exec.Command(lab.Binary(t), "image", "build", dir+"/server", "--server", "--packages", "docker.io,docker-cli,docker-compose,apparmor",
		"--user", "ada", "--ssh-key", dir+"/id.pub").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	moved, checked, named := 0, 0, 0
	for seed := range tier.Rounds(20) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			m := newSeededMove(t, dir, seed)
			m.live()
			m.move()
			m.compareGuest()
			m.followAdvice()
			if moved++; m.isChecked {
				checked++
			}
			named += len(m.named)
		})
	}
	if !t.Failed() {
		lab.Report(t, "All %d stacks arrived the same, apart from %d replicas that the build had named. The guest's Docker compared %d of the stacks during the build.", moved, named, checked)
	}
}

// seededMove is the life and the move of one generated stack.
type seededMove struct {
	*lab.Lab
	old, guest         *dockerHost
	dir                string // with the key, and the old host's image
	random             *rand.Rand
	user               string // root, or one with sudo
	isPlain, isChecked bool
	named              []string // the containers of which the build has said that they will differ
	facts, said        string
}

func newSeededMove(t *testing.T, dir string, seed int) *seededMove {
	l := lab.New(t, "old", "new")
	l.Must(os.Mkdir(l.Path("bin"), 0o755))
	l.Must(os.WriteFile(l.Path("bin", "ssh"), fmt.Appendf(nil, "#!/bin/sh\nexec %s -F none -i %s/id -o BatchMode=yes -o LogLevel=error -o StrictHostKeyChecking=accept-new -o UserKnownHostsFile=%s \"$@\"\n",
		lab.Must(exec.LookPath("ssh")), dir, l.Path("known_hosts")), 0o755))
	l.Run("cp", "-r", "--sparse=always", dir+"/server", l.Path("server"))
	return &seededMove{Lab: l, dir: dir, random: rand.New(rand.NewPCG(uint64(seed), 0)), user: []string{"root", "root", "ada"}[seed%3], isPlain: seed%5 == 0, isChecked: seed%2 == 0,
		old: &dockerHost{Lab: l, name: "old", image: l.Path("server")}, guest: &dockerHost{Lab: l, name: "new", image: l.Path("moved")}}
}

func (m *seededMove) live() {
	steps := []string{"printf %s " + origin.Quote(generateStack(m.random)) + " >compose.yaml", "printf %s " + origin.Quote(generateStack(m.random)) + " >next.yaml", stackStarts[0], writeData}
	if !m.isPlain {
		steps[2] = stackStarts[m.random.IntN(len(stackStarts))]
		for _, i := range m.random.Perm(len(stackMishaps))[:3] {
			steps = append(steps, `[ -z "$c" ] || { `+stackMishaps[i]+"; }")
		}
	}
	m.old.powerOn()
	m.old.run("root", prepareOldHost)
	for _, step := range append(steps, writeData) {
		if step != writeData {
			m.T.Log(step)
		}
		m.old.run("root", findVictim+step)
	}
	if m.facts = m.old.run("root", describeStack); !strings.Contains(m.facts, "/state/rows") {
		m.T.Fatalf("the old stack has no data:\n%s", m.facts)
	}
}

func (m *seededMove) move() {
	out, err := m.InWorld("env", "PATH="+m.Path("bin")+":"+os.Getenv("PATH"), lab.Binary(m.T), "image", "build", m.guest.image, "--offline", "--ssh-key", m.dir+"/id.pub",
		"--compose", "ssh://"+m.user+"@"+m.Address("old")+"/srv/shop", "--with-data", "--yes", fmt.Sprint("--skip-check=", !m.isChecked)).CombinedOutput()
	m.said = string(out)
	m.T.Log(m.said)
	m.Must(err)
	if m.isPlain && strings.Contains(m.said, "warning") {
		m.T.Error("a plain stack has got a warning")
	}
	for _, found := range regexp.MustCompile(`(\S+) differs from \S+, whose`).FindAllStringSubmatch(m.said, -1) { // replicas have one set of settings
		m.named = append(m.named, found[1])
	}
	if m.isChecked && m.named == nil && !strings.Contains(m.said, "equal those on") {
		m.T.Error("the build has found a difference that it should have removed")
	}
}

func (m *seededMove) compareGuest() {
	for _, when := range []string{"its first start", "a power cut"} {
		m.guest.powerOn()
		m.guest.run("root", "/usr/lib/tandem/compose start")
		if got := m.guest.run("root", describeStack); !slices.Equal(m.withoutNamed(got), m.withoutNamed(m.facts)) {
			m.T.Fatalf("after %s, the guest has:\n%s\n\nwant:\n%s\n\n%s", when, got, m.facts, m.guest.run("root", "cat /srv/compose/compose.override.yaml"))
		}
		m.guest.run("root", "echo 'services: [' >/srv/compose/compose.yaml")
		m.guest.powerOff()
	}
}

// withoutNamed splits the output of describeStack by container, and keeps only the names of those that may differ.
func (m *seededMove) withoutNamed(facts string) []string {
	list := strings.Split(facts, "CONTAINER /")
	for i, text := range list {
		if name, _, _ := strings.Cut(text, " "); slices.Contains(m.named, name) {
			list[i] = name
		}
	}
	return list
}

func (m *seededMove) followAdvice() {
	typed := func(purpose string) string {
		if found := regexp.MustCompile(purpose + `.*, run there: (.*)`).FindStringSubmatch(m.said); found != nil {
			return found[1]
		}
		return "true"
	}
	const listUnit = "find /etc/systemd/system/multi-user.target.wants -name shop.service"
	unit := m.old.run("root", listUnit)
	m.old.run(m.user, typed("to keep it off"))
	m.old.powerOff()
	m.old.powerOn()
	if running := m.old.run("root", "docker ps --format '{{.Names}}'; "+listUnit); running != "" {
		m.T.Errorf("after a boot, the old host runs %q", running)
	}
	m.old.run(m.user, typed("to go back"))
	if got := m.old.run("root", describeStack); got != m.facts || m.old.run("root", listUnit) != unit {
		m.T.Errorf("after going back, the old host has:\n%s\n\nwant:\n%s", got, m.facts)
	}
}

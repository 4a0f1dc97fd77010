// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package admin

import (
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/internal/cluster/notify"
	"tandem/internal/host/control"
	"tandem/internal/image"
	"tandem/test/lab"
)

const (
	lanServices  = "10.99.0.1:5000" // the registry, and the security updates
	serverWait   = 15 * time.Minute
	rebootSoon   = "systemd-run --on-active=2 --timer-property=AccuracySec=1 reboot"
	hasBooted    = "systemctl is-system-running --wait | grep -E 'running|degraded'"
	showIdentity = "cat /etc/machine-id; cut -d' ' -f2 /etc/ssh/ssh_host_ed25519_key.pub"
)

// serverLife is a cluster with the VM home, and what its clients expect of it.
type serverLife struct {
	*lab.Lab
	inbox           *lab.Inbox
	identity        string
	version, visits int // of the web application
}

// A server with Samba and a Compose project goes through what docs/guests/images.md and compose.md describe. After each step
// its clients have their data, no unit has failed, and tandem has sent a message only if something was really wrong.
func TestServerLife(t *testing.T) {
	tier.Trial(t)
	s := &serverLife{Lab: lab.New(t, lab.ThreeMachines...), version: 1}
	img := buildShop(s.Lab)
	copyUpdates(s.Lab, img, s.Path("security"))
	s.DriveSize = "64G"
	s.Flags["a"], s.Flags["b"] = []string{"--memory", "4G"}, []string{"--memory", "4G"} // for the clone too
	s.Equip(lab.LANNetwork)
	s.Found(lab.Network, lab.ThreeMachines...)
	s.inbox = s.NewInbox()
	s.serveUpdates()
	s.Must(os.Mkdir(s.Path("nas"), 0o755))
	s.AddArchive(s.Path("nas"))
	s.Ask("a", "create", "home", "--image", img, "--disk", "replicated", "--ft", "--start", "--timeout", "5s", "--archive", "offsite",
		"--network", lab.LANNetwork, "--append", "tandem.ip="+lab.LANGuest+"/24,10.99.0.1,10.99.0.1")
	s.awaitGuest("home", hasBooted)
	s.identity = s.in("home", showIdentity)
	s.in("home", `printf '[share]\npath = /home/ada\nread only = no\n' >>/etc/samba/smb.conf; printf 'secret\nsecret\n' | smbpasswd -sa ada; systemctl reload smbd`)
	s.samba("put " + s.Path("id.pub") + " file")
	s.plugMeter()
	s.isWell("the first boot")

	old := s.in("home", "uname -r")
	s.upgradeThroughFailover()
	s.isWell("a failover during apt")

	s.Ask("a", "disk", "resize", "home", "0", "20G")
	s.awaitGuest("home", "test $(df -BG --output=size / | tr -dc 0-9) -ge 19")
	s.in("home", "fstrim /; "+rebootSoon)
	s.awaitGuest("home", "test $(uname -r) != "+old+" && "+hasBooted)
	s.isWell("a larger disk and a new kernel")

	s.updateContainer()
	s.cloneAndBreak(old)
	s.measureIdle()
}

func (s *serverLife) ssh(vm, script string) *exec.Cmd {
	return exec.Command("ip", "netns", "exec", s.NS(lab.World), "ssh", "-F", "none", "-i", s.Path("id"), "-o", "BatchMode=yes", "-o", "LogLevel=error", "-o", "ConnectTimeout=120",
		"-o", "ServerAliveInterval=60", "-o", "StrictHostKeyChecking=accept-new", "-o", "UserKnownHostsFile="+s.Path("known_hosts"),
		"root@"+map[string]string{"home": lab.LANGuest, "twin": "10.99.0.51"}[vm], "set -e; cd /srv/compose; "+script)
}

func (s *serverLife) output(cmd *exec.Cmd) string {
	s.T.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		s.T.Errorf("%s: %v\n%s", cmd.Args[len(cmd.Args)-1], err, out)
	}
	return strings.TrimSpace(string(out))
}

func (s *serverLife) in(vm, script string) string { s.T.Helper(); return s.output(s.ssh(vm, script)) }

func (s *serverLife) awaitGuest(vm, script string) {
	s.T.Helper()
	s.UntilEvery(script, serverWait, 15*time.Second, func() bool { return s.ssh(vm, script).Run() == nil })
}

func (s *serverLife) onLAN(args ...string) *exec.Cmd {
	return exec.Command("ip", append([]string{"netns", "exec", s.NS(lab.World)}, args...)...)
}

func (s *serverLife) samba(command string) string {
	s.T.Helper()
	return s.output(s.onLAN("smbclient", "//"+lab.LANGuest+"/share", "-t", "120", "-U", "ada%secret", "-c", command))
}

func (s *serverLife) awaitProtection() {
	s.T.Helper()
	s.UntilEvery("a protected server", serverWait, time.Second, func() bool {
		v := s.VM("w", "home")
		return v.Protected && v.GuestAnswers.Verdict == client.Yes
	})
}

func (s *serverLife) isWell(after string) {
	s.T.Helper()
	s.awaitProtection()
	s.visits++
	if got, want := s.output(s.onLAN("curl", "-sSm120", "http://"+lab.LANGuest+"/cgi-bin/visit")), fmt.Sprint(s.version, s.visits); got != want {
		s.T.Errorf("after %s, the version and the visits are %q, want %q", after, got, want)
	}
	if got := s.samba("get file -"); !strings.Contains(got, string(lab.Must(os.ReadFile(s.Path("id.pub"))))) {
		s.T.Errorf("after %s, the shared file has %q", after, got)
	}
	if got := s.in("home", "systemctl --failed --no-legend; dpkg --audit; "+showIdentity); got != s.identity {
		s.T.Errorf("after %s, something has failed, or the identity has changed:\n%s", after, got)
	}
	for _, m := range s.inbox.All()[s.inbox.Read:] {
		s.T.Errorf("a needless message during %s: %s\n%s", after, m.Title, m.Text)
		s.inbox.Read++
	}
	s.T.Log("checked after", after)
}

// awaitMessage reads the messages up to one with a status.
func (s *serverLife) awaitMessage(status notify.Status) (m notify.Message) {
	s.T.Helper()
	for ; m.Status != status; s.inbox.Read++ {
		s.Until("a message of the status "+string(status), serverWait, func() bool { return len(s.inbox.All()) > s.inbox.Read })
		m = s.inbox.All()[s.inbox.Read]
		s.T.Logf("%s\n%s", m.Title, m.Text)
	}
	return m
}

func (s *serverLife) serveUpdates() {
	var ln net.Listener
	s.Must(s.Inside(lab.World, func() (err error) { ln, err = net.Listen("tcp", lanServices); return err }))
	s.T.Cleanup(func() { ln.Close() })
	mux := http.NewServeMux()
	mux.Handle("/", http.FileServer(http.Dir(s.Path("security"))))
	mux.Handle("/v2/", registry.New(registry.Logger(log.New(io.Discard, "", 0))))
	go func() { _ = http.Serve(ln, mux) }()
	lan := &http.Transport{DialContext: func(_ context.Context, _, address string) (net.Conn, error) { return s.Dial(address) }}
	s.Must(remote.Write(lab.Must(name.NewTag(lanServices+"/shop:2", name.Insecure)), lab.Must(tarball.ImageFromPath(s.Path("shop-2.tar"), nil)), remote.WithTransport(lan)))
}

// plugMeter connects the guest to a serial device that echoes, with the manual's files.
func (s *serverLife) plugMeter() {
	page := strings.NewReplacer("/dev/ttyUSB0", s.Path("tty"), "10.0.0.3", "10.99.0.1").Replace(document(s.T, "guests/images.md"))
	blocks := regexp.MustCompile("(?s)```(?:yaml|ini)\n(.*?)```").FindAllStringSubmatch(page, -1)
	certs := s.Path("meter")
	if _, diag, code := lab.Tandem(s.T, "store", "certs", certs, "--host", "10.99.0.1"); code != 0 {
		s.Fatalf("store certs: %s", diag)
	}
	s.output(exec.Command("install", "-D", "-t", certs+"/auth/client/allowed_certs", certs+"/ca-cert.pem"))
	s.output(exec.Command("openssl", "rehash", certs+"/auth/client/allowed_certs"))
	for _, file := range []string{"/ca-cert.pem", "/client-cert.pem", "/client-key.pem"} {
		s.in("home", "mkdir -p /etc/meter; echo '"+string(lab.Must(os.ReadFile(certs+file)))+"' >/etc/meter"+file)
	}
	s.Must(os.WriteFile(s.Path("ser2net.yaml"), []byte(strings.ReplaceAll(blocks[0][1], "/etc/meter", certs)), 0o644))
	for _, cmd := range []*exec.Cmd{s.onLAN("socat", "pty,rawer,link="+s.Path("tty"), "pipe"), s.onLAN("ser2net", "-n", "-u", "-c", s.Path("ser2net.yaml"))} {
		s.Must(cmd.Start())
		go func() { _ = cmd.Wait() }() // the lab ends it
	}
	s.in("home", "echo '"+blocks[1][1]+"' >/etc/systemd/system/meter.service; systemctl enable --now meter")
}

func (s *serverLife) measureIdle() {
	const minutes = 3
	s.Archived("w", "home", time.Now())
	host := s.VM("w", "home").Primary.Node
	sample := func() (cpu time.Duration, log, archive int64) {
		status := lab.Must(control.NewClient(s.Path(host, "run", "vms", "home", "control.sock")).Status())
		archive, _ = image.DirUse(s.Path("nas"))
		return lab.CPUTime(s.PID(host, "home")), int64(status.LogSentBytes), archive
	}
	time.Sleep(30 * time.Second) // the guest writes back what is dirty
	cpu0, log0, archive0 := sample()
	time.Sleep(minutes * time.Minute)
	cpu, log, archive := sample()
	lab.Report(s.T, "An idle minute with Samba, two containers and their checks cost the primary %s of CPU time, %s of log and %s of archive.", lab.Spell((cpu-cpu0)/minutes),
		image.Bytes((log-log0)/minutes), image.Bytes((archive-archive0)/minutes))
}

func (s *serverLife) upgradeThroughFailover() {
	meter := lab.StartCommand(s.T, s.ssh("home", `exec 3<>/dev/ttyMeter; while read -r line; do echo "$line" >&3; read -r echo <&3; echo "meter $echo"; done`))
	meter.Ask("before", "meter before")
	apt := lab.StartCommand(s.T, s.ssh("home", `exec 2>&1; sed -i 's|^URIs:.*|URIs: http://`+lanServices+`|; s|^Suites:.*|&-security|' /etc/apt/sources.list.d/debian.sources
		apt update -o Acquire::Languages=none && DEBIAN_FRONTEND=noninteractive apt install -y --no-install-recommends linux-image-cloud-amd64 openssl sudo && echo apt=ok || echo apt=failed`))
	if _, ok := apt.Await("Unpacking linux-image", 2*serverWait); !ok {
		s.Fatalf("apt installs no kernel:\n%s", apt.Tail())
	}
	s.awaitProtection()
	host := s.VM("w", "home").Primary.Node
	s.PowerOff(host)
	if line, _ := apt.Await("apt=", 2*serverWait); !strings.Contains(line, "apt=ok") {
		s.T.Errorf("the upgrade:\n%s", apt.Tail())
	}
	meter.Ask("after", "meter after")
	meter.In.Close()
	if m := s.awaitMessage(notify.Alert); !slices.ContainsFunc(m.New, func(i notify.Item) bool { return i.Kind == notify.Failover }) {
		s.T.Error("the first message is not about the failover")
	}
	s.PowerOn(host)
	s.awaitMessage(notify.AllClear)
}

// updateContainer takes a good version from a registry and a bad one from a file, and rewinds the VM.
func (s *serverLife) updateContainer() {
	s.in("home", `sed -i '1a "insecure-registries": ["`+lanServices+`"],' /etc/docker/daemon.json; systemctl reload docker
		echo WEB=`+lanServices+`/shop:2 >.env; docker compose pull web; docker compose up --detach --wait`)
	s.version = 2
	s.isWell("a new version")

	time.Sleep(2 * time.Second)
	good := time.Now()
	load := s.ssh("home", "sleep 2; docker load; echo WEB=localhost/shop:3 >.env; docker compose up --detach")
	load.Stdin = strings.NewReader(string(lab.Must(os.ReadFile(s.Path("shop-3.tar")))))
	s.output(load)
	if m := s.awaitMessage(notify.Alert); !strings.Contains(m.Text, "containers") {
		s.T.Error("the message does not name the check")
	}
	s.Archived("w", "home", good)
	s.Ask("a", "rewind", "home", "--to", lab.TimeArgument(good), "--yes")
	s.awaitMessage(notify.AllClear)
	s.isWell("the rewind of a bad version")
}

// cloneAndBreak checks that a clone is a machine of its own, and then takes it back from a kernel that panics.
func (s *serverLife) cloneAndBreak(oldKernel string) {
	const address = "tandem.ip=10.99.0.51/24"
	s.Ask("a", "clone", "home", "twin", "--network", "tap:twin0,bridge=br0", "--append", address, "--ft=false", "--start")
	s.awaitGuest("twin", hasBooted)
	for _, own := range strings.Fields(s.in("twin", showIdentity)) {
		if strings.Contains(s.identity, own) {
			s.T.Errorf("the clone also has %s", own)
		}
	}
	s.isWell("a clone")

	s.in("twin", "echo damaged >/boot/initrd.img-$(uname -r); "+rebootSoon)
	if _, ok := s.Console("a", "twin").Await("Kernel panic", serverWait); !ok {
		s.Fatalf("the damaged kernel does not panic")
	}
	s.Ask("a", "stop", "twin", "--yes")
	s.AskUntilAccepted("a", "set", "twin", "--append", address+" tandem.kernel=previous")
	s.Ask("a", "start", "twin")
	s.awaitGuest("twin", "test $(uname -r) = "+oldKernel)
	s.T.Log("the clone is back on", oldKernel)
	s.Ask("a", "stop", "twin", "--yes")
}

// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package failover

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/internal/host/control"
	"tandem/internal/image"
	"tandem/test/lab"
)

// durableRedis is the tutorial's command for Redis, without its password.
const durableRedis = "redis-cli config set bind 0.0.0.0 protected-mode no appendonly yes appendfsync always"

// mixedLoad goes on in the guest until it is off: it compresses, writes a large file and
// small ones, reads them again from the disk, and rests. What it found is in the database.
const mixedLoad = `files() { (cd $1; find . -type f -exec sha256sum {} + | sort | sha256sum); }; ` +
	`mkdir /run/soak && (cd /var/tmp; while :; do rm -rf soak; mkdir soak; ` +
	`tar -c /usr/sbin | gzip | tee soak/big | sha256sum >soak/sum; cp -r /etc soak; ` +
	`sync; echo 3 >/proc/sys/vm/drop_caches; ` +
	`sha256sum <soak/big | cmp - soak/sum && [ "$(files /etc)" = "$(files soak/etc)" ] && redis-cli incr passes || redis-cli incr wrong; ` +
	`sleep 45; done) >/dev/null 2>&1 & echo soak=$((40+2))`

// soakRest makes the clients' load moderate: some 20 writes a second, and every minute or
// so nothing at all for a while.
func soakRest(i int) time.Duration {
	if i%800 == 799 {
		return 15 * time.Second
	}
	return 40 * time.Millisecond
}

// disturbance is a way to disturb a pair. It reports whether the next epoch must follow.
type disturbance struct {
	name string
	do   func(s *hostKiller, v client.VMInfo) bool
}

// stopped is long enough to be taken for dead, even after false alarms have raised the timeout to 2.4 s. A process whose
// host still answers gets four timeouts.
const stopped = 12 * time.Second

var upsets = []disturbance{
	{"kill -9 of the primary", func(s *hostKiller, v client.VMInfo) bool {
		return syscall.Kill(s.PID(v.Primary.Node, "web"), syscall.SIGKILL) == nil
	}},
	{"kill -9 of the backup", func(s *hostKiller, v client.VMInfo) bool {
		return syscall.Kill(s.PID(v.Backup.Node, "web"), syscall.SIGKILL) == nil
	}},
	{"SIGSTOP of the primary", func(s *hostKiller, v client.VMInfo) bool { return s.suspend(v.Primary.Node) }},
	{"SIGSTOP of the backup", func(s *hostKiller, v client.VMInfo) bool { return s.suspend(v.Backup.Node) }},
	{"change of roles", func(s *hostKiller, v client.VMInfo) bool {
		_, diag, code := s.Try(v.Primary.Node, "migrate", "web", "--to", v.Backup.Node)
		if code != 0 { // a busy host may give it up, and the VM stays
			s.T.Logf("no change of roles: %s", strings.TrimSpace(diag))
		}
		return code == 0
	}},
}

// suspend stops a copy for a while.
func (s *hostKiller) suspend(host string) bool {
	pid := s.PID(host, "web")
	syscall.Kill(pid, syscall.SIGSTOP)
	time.Sleep(stopped)
	syscall.Kill(pid, syscall.SIGCONT)
	return true
}

// The tutorial's guest, in the tutorial's cluster with an archive and under a mixed load, has a failure a
// minute, for TANDEM_DURATION. No acknowledged write is lost, no file is damaged, an epoch has
// one primary, and the pair is protected again each time. What the processes used over
// time is written as a plot and a table, with what has grown, beside TANDEM_SOAK.
func TestSoak(t *testing.T) {
	tier.Trial(t)
	length := tier.Duration(2 * time.Hour)
	out := os.Getenv("TANDEM_SOAK")
	if out == "" {
		out = filepath.Join(t.TempDir(), "soak")
	}
	s := startSoak(t)
	l := s.Lab

	rec := &record{begin: time.Now()}
	ctx, cancel := context.WithCancel(t.Context())
	watched := make(chan struct{})
	go func() { s.watch(ctx, rec); close(watched) }()
	defer func() {
		cancel()
		<-watched
		t.Logf("\n%s", rec.save(t, out))
	}()
	for n := 0; time.Since(rec.begin) < length; n++ {
		s.disturb(rec, upsets[n%len(upsets)])
		rec.save(t, out)
		s.calm(rec.begin.Add(time.Duration(n+1) * time.Minute))
	}
	cancel()
	acked, err := s.w.End()
	if err != nil {
		l.Fatalf("%v", err)
	}
	passes, err := s.w.C.Swap("passes", "0")
	if err != nil || passes == "" {
		l.Fatalf("the load on files was never done: %q, %v", passes, err)
	}
	if wrong, err := s.w.C.Swap("wrong", "0"); err != nil || wrong != "" {
		l.Fatalf("%s passes of the load on files found damage, %v", wrong, err)
	}
	lab.Report(t, "%d failures in %.0f minutes lost none of %d acknowledged writes, %s passes over files found no damage, and each of %d epochs had one primary.",
		len(rec.marks), length.Minutes(), acked, passes, len(s.owners.of))
	s.checkArchive(acked)
}

// startSoak returns when the VM is protected and archived, and its loads have begun.
func startSoak(t *testing.T) *hostKiller {
	lab.Binary(t)
	img := lab.Must(lab.CachedImage(image.AMD64, "tutorial-amd64", "redis-server", "--server"))
	l := lab.NewTwoServers(t, lab.LANNetwork)
	l.AddArchive(l.Path("vault"))
	l.Create("web", img, "--memory", "512M", "--disk", "replicated", "--archive", "offsite", "--timeout", "1s")
	l.Protected("web")
	console := l.Console("a", "web")
	l.Until("the guest's prompt", lab.BootTime, func() bool { return l.ConsolesHave("web", ":~# ") })
	console.Succeeds("systemctl is-system-running --wait && " + durableRedis)
	console.Ask(mixedLoad, "soak=42")
	_ = console.Cmd.Process.Kill()
	l.Archived("a", "web", time.Now())
	s := &hostKiller{Lab: l, hosts: l.Members, clients: map[string]*client.Client{},
		owners: &owners{l, l.Members, map[uint64]string{}}, w: lab.StartRestful(l.Durable(), soakRest)}
	for _, h := range s.hosts {
		s.clients[h] = client.NewClient(l.Path(h, "run"))
	}
	return s
}

// checkArchive makes a VM from the end of the history, which must have the last of so many writes.
func (s *hostKiller) checkArchive(writes int) {
	time.Sleep(2 * time.Second) // a rewind is exact only to a tenth of a second
	now, last := time.Now(), writes-1
	s.Archived("a", "web", now)
	s.T.Log(s.Ask("a", "archive", "history", "web"))
	s.Ask("a", "rewind", "web", "--to", lab.TimeArgument(now), "--as", "past")
	if got := s.Count("a", "past", fmt.Sprintf("redis-cli get w%d | tr -d v", last%lab.WriterKeys)); got != last {
		s.Fatalf("the archive has write %d instead of %d", got, last)
	}
	lab.Report(s.T, "A VM from the archive had the last write.")
}

// disturb disturbs the pair, and waits until it is protected again.
func (s *hostKiller) disturb(rec *record, u disturbance) {
	before := s.await("protected", s.hosts[0], lab.BootTime, func(v client.VMInfo) bool {
		return v.Protected && copyStatus(s.Lab, v.Primary.Node, "web").State == control.Protected // the cluster's word may be a moment old
	})
	begin := time.Now()
	rec.mark(u.name)
	next := u.do(s, before)
	v := s.await("protected after the "+u.name, s.hosts[0], lab.BootTime, func(v client.VMInfo) bool {
		return v.Protected && (v.Epoch > before.Epoch || !next)
	})
	s.T.Logf("%v %s: epoch %d → %d, protected again after %v", begin.Sub(rec.begin).Round(time.Second), u.name, before.Epoch, v.Epoch, time.Since(begin).Round(100*time.Millisecond))
}

// calm lets the load go on until then.
func (s *hostKiller) calm(until time.Time) {
	for time.Now().Before(until) {
		if err := s.w.Failed(); err != nil {
			s.Fatalf("%v", err)
		}
		s.owners.look("web")
		time.Sleep(time.Second)
	}
}

// watch samples what all processes of the lab use.
func (s *hostKiller) watch(ctx context.Context, rec *record) {
	copies := map[string]*control.Client{}
	for _, h := range s.hosts {
		copies[h] = control.NewClient(s.Path(h, "run", "vms", "web", "control.sock"))
	}
	for tick := time.NewTicker(5 * time.Second); ; {
		select {
		case <-ctx.Done():
			tick.Stop()
			return
		case <-tick.C:
		}
		rec.add("client's longest wait, ms", "client", ms(s.w.Gap()))
		for _, host := range append([]string{lab.World}, s.hosts...) {
			for _, pid := range s.PIDs(host) {
				rec.process(pid, host)
			}
			files, mib := usage(s.Path(host))
			rec.add("files", host, files)
			rec.add("files, MiB", host, mib)
		}
		for h, c := range copies {
			if st, err := c.Status(); err == nil {
				rec.add("goroutines", h+" replica", float64(st.Goroutines))
				if st.Role == "primary" && st.State == "Protected" {
					rec.add("execution lag, ms", "primary", st.LagSeconds*1e3)
				}
			}
			if n, ok := s.goroutines(ctx, h); ok {
				rec.add("goroutines", h+" node", n)
			}
		}
	}
}

func ms(d time.Duration) float64 { return d.Seconds() * 1e3 }

// goroutines asks a daemon for its number.
func (s *hostKiller) goroutines(ctx context.Context, host string) (n float64, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	text, err := s.clients[host].Raw(ctx, "/metrics")
	if err != nil {
		return 0, false
	}
	for line := range strings.Lines(string(text)) {
		if got, _ := fmt.Sscanf(line, "go_goroutines %g", &n); got == 1 {
			return n, true
		}
	}
	return 0, false
}

// process takes what proc(5) says of a process. Its name is its host's and tandem's command.
func (r *record) process(pid int, host string) {
	cmd, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	args := strings.Split(string(cmd), "\x00")
	_, beside, err := lab.PSS(pid)
	if len(args) < 2 || err != nil {
		return // it has ended
	}
	if comm, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid)); strings.TrimSpace(string(comm)) == "tandem-heir" {
		return // it has the memory of its replica, and nothing else
	}
	name := host + " " + args[1]
	r.add("memory beside the guest's, MiB", name, float64(beside)/1024)
	for what, dir := range map[string]string{"descriptors": "fd", "threads": "task"} {
		if list, err := os.ReadDir(fmt.Sprintf("/proc/%d/%s", pid, dir)); err == nil {
			r.add(what, name, float64(len(list)))
		}
	}
}

// usage counts the files below a folder, and what they take on the disk in MiB.
func usage(dir string) (files, mib float64) {
	filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return nil // it is gone
		}
		if info, err := d.Info(); err == nil {
			files++
			mib += float64(info.Sys().(*syscall.Stat_t).Blocks) / 2048
		}
		return nil
	})
	return files, mib
}

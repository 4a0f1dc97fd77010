// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package everyday

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"tandem/internal/base/tier"
	"tandem/test/bench/servers"
	"tandem/test/lab"
)

// The tutorial's guest is measured in the tutorial's cluster: two servers and a witness, with bridges and replicated disks.
// TANDEM_OTHER may name a second program.
func TestMeasureCluster(t *testing.T) {
	tier.Trial(t)
	o := options{images: filepath.Join(lab.Must(os.UserCacheDir()), imagesDir)}
	var all table
	for _, c := range o.contenders(lab.Binary(t), os.Getenv("TANDEM_OTHER")) {
		t.Run(c.name, func(t *testing.T) {
			if err := c.build(t.Context()); err != nil {
				t.Fatal(err)
			}
			t.Setenv("TANDEM", c.program)
			l := lab.NewTwoServers(t, lab.LANNetwork)
			s := site{l, l.InWorld(overSSH(lab.LANGuest, c.key())...).Args, all.column(c.name)}
			s.measureBoots(c.server.Dir)
			l.Must(measureGroup(t.Context(), s.guest, short, s.note))
			s.measureServers()
		})
	}
	if err := all.print(os.Stdout); err != nil {
		t.Fatal(err)
	}
}

const (
	vmName    = "db"
	protected = "protected"
)

// site is a cluster with one VM.
type site struct {
	*lab.Lab
	guest shell
	note  recorder
}

func (s site) measureBoots(image string) {
	began := time.Now()
	s.Create(vmName, image, "--memory", memory, "--disk", "replicated")
	s.note.time("create", time.Since(began))
	s.awaitUnits()
	s.note.time("create, until all units run", time.Since(began))
	s.Protected(vmName)
	s.note.time("create, until it is also protected", time.Since(began))
	for range tier.Rounds(3) {
		_, _ = s.guest.run(s.T.Context(), "touch /run/old-boot; reboot") // the connection may end before its answer
		began = time.Now()
		s.awaitUnits()
		s.note.time("reboot, until all units run", time.Since(began))
		s.Protected(vmName)
	}
}

func (s site) awaitUnits() {
	var state string
	s.UntilEvery("a login with ssh", patience, 500*time.Millisecond, func() bool {
		state, _ = s.guest.run(s.T.Context(), "test -e /run/old-boot || "+unitsScript) // the server may not listen yet
		return state != ""
	})
	if state != "running\n" {
		s.Fatalf("systemd's state is %q", state)
	}
}

func (s site) measureServers() {
	_, err := s.guest.run(s.T.Context(), `set -e; redis-cli config set bind 0.0.0.0 protected-mode no; cp /var/www/html/index{.*,}.html
		echo 'keepalive_requests 1000000000;' >/etc/nginx/conf.d/bench.conf; systemctl restart nginx`)
	s.Must(err)
	s.measureLoad("redis-set", protected)
	s.measureLoad("nginx", protected)
	for i, pid := range s.copies() {
		guest, beside, err := lab.PSS(pid)
		s.Must(err)
		s.note("the guest's memory in the "+roles[i]+", in MiB", float64(guest)/1024)
		s.note("other memory of the "+roles[i]+", in MiB", float64(beside)/1024)
	}
	for range 2 {
		to := s.Protected(vmName).Backup.Node
		s.Ask("a", "migrate", vmName, "--to", to)
		s.Until("the witness has seen the move", time.Minute, func() bool { return s.Protected(vmName).Primary.Node == to })
	}
	s.measureLoad("nginx", "after two moves")
	s.Ask("a", "ft", "disable", vmName)
	s.Until("the backup has ended", time.Minute, func() bool { return len(s.copies()) == 1 })
	s.measureLoad("nginx", "unprotected")
	s.measureLoad("redis-set", "unprotected")
}

var roles = []string{lab.AsPrimary, lab.AsBackup}

// copies returns the processes of the VM, in the order of roles.
func (s site) copies() []int {
	v := s.VM(lab.Witness, vmName)
	if v.Primary == nil {
		s.Fatalf("the VM has no primary")
	}
	pids := []int{s.PID(v.Primary.Node, vmName)}
	if v.Backup != nil {
		pids = append(pids, s.PID(v.Backup.Node, vmName))
	}
	return pids
}

// warmRequests is a count, because the engine settles after a number of steps, however long those take.
const warmRequests = 150_000

// measureLoad warms a server up, and then notes its rate and each copy's CPU time three times.
// A protected VM is also measured as a bare pair, in turns.
func (s site) measureLoad(row, state string) {
	name := row + ", " + state
	pids, epoch := s.copies(), s.VM(lab.Witness, vmName).Epoch
	for served := 0; served < warmRequests; {
		served += s.request(row, time.Second)
	}
	for range 3 {
		s.measureRun(row, name, pids)
		if state == protected {
			s.withoutDaemons(func() { s.measureRun(row, row+", as a bare pair", pids) })
		}
	}
	if s.VM(lab.Witness, vmName).Epoch != epoch {
		s.T.Errorf("%s: a copy was given up, so these figures do not count: try again on a quiet host", name)
	}
}

func (s site) measureRun(row, name string, pids []int) {
	var before []time.Duration
	for _, pid := range pids {
		before = append(before, lab.CPUTime(pid))
	}
	began := time.Now()
	requests := float64(s.request(row, tier.Duration(10*time.Second)))
	s.note(name+", in requests a second", requests/time.Since(began).Seconds())
	for i, pid := range pids {
		s.note(name+", the "+roles[i]+"'s CPU, in µs a request", float64((lab.CPUTime(pid)-before[i]).Microseconds())/requests)
	}
}

// withoutDaemons stops all daemons, and so etcd, for a while. That leaves the same two copies on the same bridges and disks.
func (s site) withoutDaemons(measure func()) {
	var pids []int
	for _, host := range s.Members {
		pids = append(pids, s.Daemon(host))
	}
	signal := func(sig syscall.Signal) {
		for _, pid := range pids {
			s.Must(syscall.Kill(pid, sig))
		}
	}
	signal(syscall.SIGSTOP)
	measure()
	signal(syscall.SIGCONT)
	time.Sleep(3 * time.Second) // for an election and new leases
	s.Protected(vmName)
}

func (s site) request(row string, length time.Duration) (requests int) {
	s.Must(s.Inside(lab.World, func() (err error) {
		requests, err = servers.Request(s.T.Context(), row, lab.LANGuest, length)
		return err
	}))
	return requests
}

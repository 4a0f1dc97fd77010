// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package everyday

import (
	"context"
	"syscall"
	"time"

	"tandem/internal/base/tier"
	"tandem/test/bench/servers"
	"tandem/test/lab"
)

const (
	protected   = "protected"
	unprotected = "unprotected"
)

// load is a row of the servers' benchmark.
type load struct {
	row  string
	warm int // requests, and not seconds, because the engine settles after a number of steps
}

var redis, nginx, postgres = load{"redis-set", 150_000}, load{"nginx", 150_000}, load{"pg-select", 30_000}

const (
	openRedis  = "redis-cli config set bind 0.0.0.0 protected-mode no"
	openOthers = `set -e; cp /var/www/html/index{.*,}.html
		echo 'keepalive_requests 1000000000;' >/etc/nginx/conf.d/bench.conf; systemctl restart nginx
		cd /etc/postgresql/*/main; echo "listen_addresses = '*'" >conf.d/bench.conf; sed -i '1i host all postgres samenet trust' pg_hba.conf
		systemctl restart postgresql; su postgres -c 'pgbench --initialize --quiet'; sync`
)

// rest is how long the guest is left alone before its first load. systemd cleans up after the last login in that time.
const rest = 12 * time.Second

func (s site) do(script string) {
	_, err := s.guest.run(s.T.Context(), script)
	s.Must(err)
}

func (s site) measureServers() {
	s.do(openRedis)
	time.Sleep(rest)
	s.measureRun(redis.row, "redis-set, the first 10 s after a boot", 10*time.Second)
	s.measureLoad(redis, protected)
	s.do(openOthers)
	s.measureLoad(nginx, protected)
	s.measureLoad(postgres, protected)
	s.Must(measureGroup(s.T.Context(), s.guest, short, s.note))
	for i, c := range s.copies() {
		guest, beside, err := lab.PSS(c.pid)
		s.Must(err)
		s.note("the guest's memory in the "+roles[i]+", in MiB", float64(guest)/1024)
		s.note("other memory of the "+roles[i]+", in MiB", float64(beside)/1024)
	}
	for range 2 {
		to := s.Protected(vmName).Backup.Node
		s.Ask("a", "migrate", vmName, "--to", to)
		s.Until("the witness has seen the move", time.Minute, func() bool { return s.Protected(vmName).Primary.Node == to })
	}
	s.measureLoad(nginx, "after two moves")
	s.Ask("a", "ft", "disable", vmName)
	s.Until("the backup has ended", time.Minute, func() bool { return len(s.copies()) == 1 })
	for _, l := range []load{nginx, redis, postgres} {
		s.measureLoad(l, unprotected)
	}
}

var roles = []string{lab.AsPrimary, lab.AsBackup}

// replica is the process of a copy.
type replica struct {
	host string
	pid  int
}

// copies returns those of the VM, in the order of roles.
func (s site) copies() []replica {
	v := s.VM(lab.Witness, vmName)
	if v.Primary == nil {
		s.Fatalf("the VM has no primary")
	}
	list := []replica{{v.Primary.Node, s.PID(v.Primary.Node, vmName)}}
	if v.Backup != nil {
		list = append(list, replica{v.Backup.Node, s.PID(v.Backup.Node, vmName)})
	}
	return list
}

// measureLoad warms a server up, and then notes its rate and the counters for a request three times.
// Redis and nginx are also measured as a bare pair, in turns.
func (s site) measureLoad(l load, state string) {
	name, length := l.row+", "+state, tier.Duration(10*time.Second)
	epoch := s.VM(lab.Witness, vmName).Epoch
	for served := 0; served < l.warm; {
		served += s.request(l.row, time.Second)
	}
	for range 3 {
		s.measureRun(l.row, name, length)
		if state == protected && l != postgres {
			s.measureBarePair(l.row, length)
		}
	}
	if s.VM(lab.Witness, vmName).Epoch != epoch {
		s.T.Errorf("%s: a copy was given up, so these figures do not count: try again on a quiet host", name)
	}
}

func (s site) measureBarePair(row string, length time.Duration) {
	copies := s.copies()
	s.withoutDaemons(func() { s.measureCopies(copies, row, row+", as a bare pair", length) })
}

func (s site) measureRun(row, name string, length time.Duration) {
	s.measureCopies(s.copies(), row, name, length)
}

func (s site) measureCopies(copies []replica, row, name string, length time.Duration) {
	before, began := s.count(copies), time.Now()
	requests := float64(s.request(row, length))
	s.note(name+", in requests a second", requests/time.Since(began).Seconds())
	for i, after := range s.count(copies) {
		s.note(name+", "+after.name, (after.value-before[i].value)/requests)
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

// request sends requests on new connections.
func (s site) request(row string, length time.Duration) int {
	ctx, cancel := context.WithCancel(s.T.Context())
	defer cancel()
	return lab.Must(s.connect(ctx, lab.LANGuest, row, 0)(length))
}

func (s site) connect(ctx context.Context, address, row string, connections int) (burst servers.Burst) {
	s.Must(s.Inside(lab.World, func() (err error) {
		burst, err = servers.Connect(ctx, row, address, connections)
		return err
	}))
	return burst
}

// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package everyday

import (
	"context"
	"time"

	"tandem/internal/base/tier"
	"tandem/test/bench/results"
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
	for i, pid := range s.copies() {
		guest, beside, err := lab.PSS(pid)
		s.Must(err)
		s.note("memory of the "+roles[i], results.Figures{"guest-B": 1024 * float64(guest), "other-B": 1024 * float64(beside)})
	}
	s.Ask("a", "ft", "disable", vmName)
	s.Until("the backup has ended", time.Minute, func() bool { return len(s.copies()) == 1 })
	for _, l := range []load{nginx, redis, postgres} {
		s.measureLoad(l, unprotected)
	}
}

var roles = []string{lab.AsPrimary, lab.AsBackup}

// copies returns the process IDs of the VM's copies, in the order of roles.
func (s site) copies() []int {
	v := s.VM(lab.Witness, vmName)
	if v.Primary == nil {
		s.Fatalf("the VM has no primary")
	}
	list := []int{s.PID(v.Primary.Node, vmName)}
	if v.Backup != nil {
		list = append(list, s.PID(v.Backup.Node, vmName))
	}
	return list
}

// measureLoad warms a server up, and then notes its rate and the CPU time for a request three times.
func (s site) measureLoad(l load, state string) {
	name, length := l.row+", "+state, tier.Duration(10*time.Second)
	epoch := s.VM(lab.Witness, vmName).Epoch
	for served := 0; served < l.warm; {
		served += s.request(l.row, time.Second)
	}
	for range 3 {
		s.measureRun(l.row, name, length)
	}
	if s.VM(lab.Witness, vmName).Epoch != epoch {
		s.T.Errorf("%s: a copy was given up, so these figures do not count: try again on a quiet host", name)
	}
}

func (s site) measureRun(row, name string, length time.Duration) {
	copies := s.copies()
	var before []time.Duration
	for _, pid := range copies {
		before = append(before, lab.CPUTime(pid))
	}
	began := time.Now()
	requests := float64(s.request(row, length))
	figures := results.Figures{"req/s": requests / time.Since(began).Seconds()}
	for i, pid := range copies {
		figures[roles[i]+"-cpu-sec/req"] = (lab.CPUTime(pid) - before[i]).Seconds() / requests
	}
	s.note(name, figures)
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

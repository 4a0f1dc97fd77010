// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package everyday

import (
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"tandem/internal/base/tier"
	"tandem/test/bench/results"
	"tandem/test/lab"
)

// The tutorial's guest is measured in the tutorial's cluster: two servers and a witness, with bridges and replicated disks.
// TANDEM_OTHER may name a second program.
func TestMeasureCluster(t *testing.T) {
	tier.Trial(t)
	compare(t, func(t *testing.T, c *contender, note recorder) {
		l := lab.NewTwoServers(t, lab.LANNetwork)
		s := site{l, l.InWorld(overSSH(lab.LANGuest, c.key())...).Args, note}
		s.measureBoots(c.server.Dir)
		s.measureServers()
	})
}

// compare measures each program, and prints the results.
func compare(t *testing.T, measure func(*testing.T, *contender, recorder)) {
	o := options{images: filepath.Join(lab.Must(os.UserCacheDir()), imagesDir)}
	w := results.New(os.Stdout, Set)
	for _, c := range o.contenders(lab.Binary(t), os.Getenv("TANDEM_OTHER")) {
		t.Run(c.name, func(t *testing.T) {
			if err := c.build(t.Context()); err != nil {
				t.Fatal(err)
			}
			t.Setenv("TANDEM", c.program)
			measure(t, c, column(w, c.name))
		})
	}
}

const vmName = "db"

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
		s.note.time("reboot, while nginx is away", s.awaitNginx())
		s.awaitUnits()
		s.note.time("reboot, until all units run", time.Since(began))
		s.Protected(vmName)
	}
}

// awaitNginx waits until nginx has stopped and accepts connections again, and returns the time in between.
func (s site) awaitNginx() time.Duration {
	const interval = 50 * time.Millisecond
	accepts := func() bool {
		return s.Inside(lab.World, func() error {
			conn, err := (&net.Dialer{Timeout: 2 * interval}).DialContext(s.T.Context(), "tcp", net.JoinHostPort(lab.LANGuest, "80"))
			if err != nil {
				return err
			}
			return conn.Close()
		}) == nil
	}
	s.UntilEvery("nginx has stopped", patience, interval, func() bool {
		if accepts() {
			return false
		}
		return !accepts() // a busy guest may have missed one
	})
	began := time.Now()
	s.UntilEvery("nginx is back", patience, interval, accepts)
	return time.Since(began)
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

// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package failover

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"tandem/internal/base/tier"
	"tandem/test/lab"
)

// Killing both loses nothing that was acknowledged: redis flushed it first.
func TestKillBoth(t *testing.T) {
	t.Parallel()
	if s := lab.RunDemo(t, "--kill", "both", "--before", "3s", "--after", "2s"); s.Acknowledged == 0 || s.Lost != 0 {
		t.Errorf("%d writes acknowledged, %d lost", s.Acknowledged, s.Lost)
	}
}

// A backup that reads the disk itself goes live as well as any, and the log of a boot is
// a fraction of what the guest has read. A primary that is stopped until then halts when
// it wakes.
func TestReadsByBackup(t *testing.T) {
	t.Parallel()
	sum := lab.RunDemo(t, "--reads", "backup", "--kill", "stopped")
	lab.CheckDemo(t, sum)
	if sum.BootLogBytes > 4<<20 {
		t.Errorf("%d bytes of log until the database answered: the data of reads are in it", sum.BootLogBytes)
	}
}

// Each copy has a disk of its own: the survivor's has all that was acknowledged, and so
// does the new backup's.
func TestReplicatedDisks(t *testing.T) {
	t.Parallel()
	lab.CheckDemo(t, lab.RunDemo(t, "--disks", "replicated", "--reads", "backup", "--again", "--before", "2s", "--after", "2s"))
}

// Roles change three times under load, each time with a new backup: nothing is lost,
// and the client keeps its one connection.
func TestSwitchRoles(t *testing.T) {
	t.Parallel()
	lab.CheckDemo(t, lab.RunDemo(t, "--kill", "switch", "--before", "2s", "--after", "2s", "--engine", "jit"))
}

// Killing either copy at random moments of a load loses no acknowledged write and opens no
// second connection; nor does killing the survivor, when it has a new backup.
func TestChaos(t *testing.T) {
	t.Parallel()
	rounds := tier.Rounds(2)
	for i := range rounds {
		before := time.Second + rand.N(3*time.Second)
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			args := []string{"--before", before.String(), "--after", "3s", "--kill", []string{"backup", "primary"}[i%2]}
			again := i%4 == 1 || i%4 == 2
			if again {
				args = append(args, "--again")
			}
			if s := lab.RunDemo(t, args...); again && s.Reprotection == 0 {
				t.Error("no new backup was made")
			} else {
				lab.CheckDemo(t, s)
			}
		})
	}
}

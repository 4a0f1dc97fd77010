// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package failover

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"tandem/internal/base/tier"
	"tandem/internal/host/control"
	"tandem/internal/host/ram"
	"tandem/test/lab"
)

// A new backup starts from the memory that its host has kept: after a move, after its cable was out, and after
// its daemon was replaced. The guest finds its data intact after all that, and the memory is freed when the VM stops.
func TestKeptMemory(t *testing.T) {
	tier.Long(t)
	const random = 32 << 20 // bytes in the guest's memory
	l := lab.NewTwoServers(t, lab.LANNetwork)
	l.Create("db", lab.CopyImage(t, lab.Must(lab.SmallRedis())), "--disk", "replicated")
	con := l.Login("a", "db")
	con.Succeeds(fmt.Sprintf("mkdir /ram && mount -t tmpfs ram /ram && head -c %d /dev/urandom >/ram/data && md5sum /ram/data >/ram/sum", random))
	protectedAgain := func(what string, since time.Time) {
		v := l.Protected("db")
		s := lab.Must(control.NewClient(l.Path(v.Primary.Node, "run", "vms", "db", "control.sock")).Status())
		at := l.Last(v.Primary.Node, "db", "its protection", func(e control.Record) bool { return e.To == control.Protected })
		lab.Report(t, "The VM was protected %s after %s, and the clone sent %d KiB.", lab.Spell(at.Sub(since)), what, s.CloneBytes>>10)
		if at.Before(since) || s.CloneBytes > random/2 {
			t.Errorf("after %s, no backup has started from the kept memory", what)
		}
	}
	keeps := func(host string) bool {
		return slices.ContainsFunc(l.PIDs(host), func(pid int) bool { return ram.SharedBy(pid) >= random })
	}
	evacuate := func(host string) {
		l.Ask("w", "cluster", "evacuate", host, "--force", "--wait", "3m")
		l.Until("the copy has ended, and its memory is kept", time.Minute, func() bool {
			note, _ := os.ReadFile(l.Path(host, "run", "notes", "db", "process.json"))
			return bytes.Contains(note, []byte(`"keeper"`)) && keeps(host)
		})
	}

	first := l.Protected("db").Primary.Node
	second := lab.OtherServer(first)
	l.Ask("w", "migrate", "db", "--to", second)
	protectedAgain("a move", l.Live(second, "db"))

	epoch := l.Protected("db").Epoch
	l.IP("-n", l.NS(lab.World), "link", "set", "v-"+first, "down")
	out := time.Now()
	l.Until("the backup is dropped", time.Minute, func() bool { return time.Since(out) > 2*time.Second && l.VM("w", "db").Epoch > epoch })
	l.IP("-n", l.NS(lab.World), "link", "set", "v-"+first, "up")
	protectedAgain("the cable was back", time.Now())

	evacuate(second)
	l.Run("cp", l.Program, l.Path("upgraded"))
	l.Program = l.Path("upgraded")
	l.RestartDaemon(second)
	restored := time.Now()
	l.Ask("w", "cluster", "restore", second)
	protectedAgain("an upgraded host was restored", restored)

	evacuate(first)
	l.Console(second, "db").Succeeds("md5sum -c /ram/sum")
	l.Ask("w", "stop", "db", "--yes")
	l.Until("the memory is freed", time.Minute, func() bool { return !keeps(first) && !keeps(second) })
}

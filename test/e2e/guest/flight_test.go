// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package guest

import (
	"bufio"
	"encoding/hex"
	"fmt"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"tandem/internal/base/tier"
	"tandem/internal/image"
	"tandem/test/lab"
)

// A protected VM is recorded from both of its hosts, and its kernel panics. The ring ends there, replays with
// equal hashes, and a debugger steps back from its end. The other recording continues in a second file when the
// primary dies, and both files replay too.
func TestFlightRecorder(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := lab.NewTwoServers(t, "none")
	c.Create("db", lab.GuestFor(t, image.AMD64), "--disk", "replicated", "--on-crash", "report")
	con := c.Login("a", "db")
	vm := c.Protected("db")
	primary, backup := vm.Primary.Node, vm.Backup.Node

	whole, ring := c.StartFlight(primary, "db"), c.StartFlight(backup, "db", "--ring", "2s")
	c.Until("the ring has a second part", time.Minute, func() bool { _, err := os.Stat(ring.File + ".next"); return err == nil })
	con.Ask("head -c 2000000 /dev/vda | wc -c", "2000000")
	con.TypeLine("echo c >/proc/sysrq-trigger")
	ring.Says("the recording has ended: the guest crashed")
	whole.Says("its kernel panicked")
	c.Must(syscall.Kill(c.PID(primary, "db"), syscall.SIGKILL))
	whole.Says(whole.File + " is complete")
	c.Until("the recording continues", 3*time.Minute, func() bool { return strings.Count(c.Log(primary+"-record"), "recording from step") == 2 })
	c.Ask(backup, "stop", "db", "--yes")
	whole.Says("the recording has ended: the VM was powered off; " + whole.File + ".2 has steps")
	t.Log(c.Log(primary+"-record"), c.Log(backup+"-record"))

	replays(t, whole.File)
	if out, diag, code := lab.Tandem(t, "replay", whole.File+".2"); code != 0 {
		t.Fatalf("replay of the second file: exit code %d: %s%s", code, out, diag)
	}
	if out, diag, code := lab.Tandem(t, "replay", ring.File, "--console"); code != 0 || !strings.Contains(out, "Kernel panic") || strings.Contains(out, " 0 hashes") {
		t.Fatalf("replay of the ring: exit code %d: %s%s", code, out, diag)
	}
	socket := c.Path("gdb.sock")
	lab.Start(t, "replay", ring.File, "--gdb", socket).Expect("target remote")
	gdb, err := net.Dial("unix", socket)
	c.Must(err)
	defer gdb.Close()
	answers := bufio.NewReader(gdb)
	ask := func(packet string) string {
		var sum byte
		for _, b := range []byte(packet) {
			sum += b
		}
		fmt.Fprintf(gdb, "+$%s#%02x", packet, sum)
		answer, err := answers.ReadString('#')
		c.Must(err)
		return answer[strings.IndexByte(answer, '$')+1 : len(answer)-1]
	}
	step := func() (n uint64) {
		where, _ := hex.DecodeString(ask("qRcmd," + hex.EncodeToString([]byte("where"))))
		_, err := fmt.Sscanf(string(where), "step %d", &n)
		c.Must(err)
		return n
	}
	first := step()
	ask("c")
	last := step()
	ask("bs")
	back := step()
	ask("bc")
	if again := step(); first == 0 || last <= first || back != last-1 || again != first {
		t.Fatalf("the debugger went from step %d to %d, one back to %d, and all the way back to %d", first, last, back, again)
	}
}

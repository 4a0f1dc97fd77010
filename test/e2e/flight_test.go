// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"bufio"
	"encoding/hex"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"tandem/internal/base/tier"
	"tandem/internal/image"
)

// flight is a tandem record that runs.
type flight struct {
	l    *lab
	host string
	file string
	cmd  *exec.Cmd
}

// startFlight records a VM from a host, and waits until the recording has begun.
func (l *lab) startFlight(host, vm string, flags ...string) flight {
	l.t.Helper()
	f := flight{l: l, host: host, file: l.path(host + ".recording")}
	f.cmd = l.start(host, append([]string{"record", vm, "--out", f.file, "--run", l.path(host, "run")}, flags...)...)
	f.says("recording from step")
	return f
}

func (f flight) says(text string) {
	f.l.t.Helper()
	f.l.until("tandem record says "+text, 3*time.Minute, func() bool {
		said := f.l.log(f.host + "-record")
		if !strings.Contains(said, text) && strings.Contains(said, "tandem: ") {
			f.l.fatalf("tandem record did not say %q: %s", text, said)
		}
		return strings.Contains(said, text)
	})
}

// interrupt ends the recording, as Ctrl-C does.
func (f flight) interrupt() {
	f.l.t.Helper()
	if err := f.cmd.Process.Signal(os.Interrupt); err != nil {
		f.l.t.Fatal(err)
	}
	f.says("the recording has ended")
}

// A protected VM is recorded from both of its hosts, and its kernel panics. The ring ends there, replays with
// equal hashes, and a debugger steps back from its end. The other recording continues in a second file when the
// primary dies, and both files replay too.
func TestFlightRecorder(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := newTwoServers(t, "none")
	c.create("db", guestFor(t, image.AMD64), "--disk", "replicated", "--on-crash", "report")
	con := c.login("a", "db")
	vm := c.protected("db")
	primary, backup := vm.Primary.Node, vm.Backup.Node

	whole, ring := c.startFlight(primary, "db"), c.startFlight(backup, "db", "--ring", "2s")
	c.until("the ring has a second part", time.Minute, func() bool { _, err := os.Stat(ring.file + ".next"); return err == nil })
	con.ask("head -c 2000000 /dev/vda | wc -c", "2000000")
	con.typeLine("echo c >/proc/sysrq-trigger")
	ring.says("the recording has ended: the guest crashed")
	whole.says("its kernel panicked")
	c.must(syscall.Kill(c.pid(primary, "db"), syscall.SIGKILL))
	whole.says(whole.file + " is complete")
	c.until("the recording continues", 3*time.Minute, func() bool { return strings.Count(c.log(primary+"-record"), "recording from step") == 2 })
	c.ask(backup, "stop", "db")
	whole.says("the recording has ended: the VM was powered off; " + whole.file + ".2 has steps")
	t.Log(c.log(primary+"-record"), c.log(backup+"-record"))

	replays(t, whole.file)
	if out, diag, code := tandem(t, "replay", whole.file+".2"); code != 0 {
		t.Fatalf("replay of the second file: exit code %d: %s%s", code, out, diag)
	}
	if out, diag, code := tandem(t, "replay", ring.file, "--console"); code != 0 || !strings.Contains(out, "Kernel panic") || strings.Contains(out, " 0 hashes") {
		t.Fatalf("replay of the ring: exit code %d: %s%s", code, out, diag)
	}
	socket := c.path("gdb.sock")
	start(t, "replay", ring.file, "--gdb", socket).expect("target remote")
	gdb, err := net.Dial("unix", socket)
	c.must(err)
	defer gdb.Close()
	answers := bufio.NewReader(gdb)
	ask := func(packet string) string {
		var sum byte
		for _, b := range []byte(packet) {
			sum += b
		}
		fmt.Fprintf(gdb, "+$%s#%02x", packet, sum)
		answer, err := answers.ReadString('#')
		c.must(err)
		return answer[strings.IndexByte(answer, '$')+1 : len(answer)-1]
	}
	step := func() (n uint64) {
		where, _ := hex.DecodeString(ask("qRcmd," + hex.EncodeToString([]byte("where"))))
		_, err := fmt.Sscanf(string(where), "step %d", &n)
		c.must(err)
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

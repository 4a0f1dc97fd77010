// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package guest

import (
	"slices"
	"syscall"
	"testing"
	"time"

	"tandem/client"
	"tandem/test/lab"
)

// tandem run says how to see its screen, and that command works.
func TestScreenOfRun(t *testing.T) {
	t.Parallel()
	lab.TypesOnScreen(t)
}

// A VNC client on a host without a copy types into a protected VM. Its connection goes on after the
// primary is killed, and after a live migration.
func TestScreenFollowsVM(t *testing.T) {
	t.Parallel()
	hosts := []string{"n1", "n2", "n3"}
	l, _ := lab.NewCluster(t, lab.Typewriter(t), hosts...)
	l.GiveBIOS("n1")
	l.Ask("n1", "create", "web", "--firmware", "bios", "--memory", "64M", "--ft", "--start", "--disk", "nbd://10.99.0.1:10809/web")
	var vm client.VMInfo
	protectedAgain := func() {
		before := vm.Epoch
		l.Until("protected", 3*time.Minute, func() bool { vm = l.VM("n1", "web"); return vm.Protected && vm.Epoch > before })
	}
	protectedAgain()
	third := hosts[slices.IndexFunc(hosts, func(h string) bool { return h != vm.Primary.Node && h != vm.Backup.Node })]
	web := []string{"web", "--run", l.Path(third, "run")}
	v := lab.View(t, l.Path("vnc"), web...)
	lab.Sees(t, v, "0")
	v.Type("ab")
	lab.Sees(t, v, "012")

	if err := syscall.Kill(l.PID(vm.Primary.Node, "web"), syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	protectedAgain()
	v.Type("ba")
	lab.Sees(t, v, "01221")

	l.Ask("n1", "migrate", "web", "--to", vm.Backup.Node)
	protectedAgain()
	v.Type("c")
	lab.Sees(t, v, "012213")
	lab.SameScreenshot(t, v, web...)
}

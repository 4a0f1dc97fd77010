// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package routed

import (
	"os"
	"strings"
	"testing"
	"time"

	"tandem/internal/base/tier"
	"tandem/test/lab"
)

// While a server fails its own check, a backup there does not protect its VM, and a primary leaves it.
func TestServersOwnCheck(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	l := lab.NewFilteredLAN(t)
	for _, server := range []string{"a", "b"} {
		l.Flags[server] = append(l.Flags[server], "--check-command", "! cat "+l.Path(server, "trouble")+" 2>/dev/null")
		l.RestartDaemon(server)
	}
	l.CreateRouted("db", "10.99.0.50", "--host", "a")

	trouble := lab.WriteIn(t, l.Path("b"), "trouble", []byte("there is no session\n"))
	l.Until("the status names the backup's check", time.Minute, func() bool {
		out, _, _ := l.Try("a", "status", "--all")
		return !l.VM("a", "db").Protected && strings.Contains(out, "there is no session")
	})
	l.Must(os.Remove(trouble))
	l.Protected("db")
	lab.WriteIn(t, l.Path("a"), "trouble", nil)
	l.Until("the VM has left a", 3*time.Minute, func() bool { v := l.VM("b", "db"); return v.Primary != nil && v.Primary.Node == "b" })
}

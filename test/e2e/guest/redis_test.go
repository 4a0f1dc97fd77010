// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package guest

import (
	"net"
	"os"
	"regexp"
	"testing"

	"tandem/internal/base/child"
	"tandem/test/lab"
)

// A built Redis admits nobody from outside until the guide's command gives it a password. The password and an
// acknowledged write outlast a reset.
func TestBuiltRedis(t *testing.T) {
	t.Parallel()
	lab.Binary(t)
	dir, addr := t.TempDir()+"/db", lab.Must(child.FreeAddrs(1))[0]
	if out, diag, code := lab.Tandem(t, "image", "build", dir, "--packages", "redis-server"); code != 0 {
		t.Fatalf("build: exit code %d: %s%s", code, out, diag)
	}
	vm := lab.Start(t, "run", dir, "--forward", addr+":6379")
	vm.Expect(lab.Ready)
	vm.Ask("redis-cli ping", "PONG")
	if lab.Greet(net.Dial("tcp", addr)) != nil {
		t.Fatal("a new Redis serves a stranger")
	}

	open := regexp.MustCompile(`printf .*requirepass.*`).Find(lab.Must(os.ReadFile("../../../docs/guests/images.md")))
	vm.Ask(string(open)+"; echo opened=$?", "opened=0")
	vm.Ask("redis-cli -a PASSWORD set key $((40+2)); reboot -nf", lab.Ready)
	vm.Ask("until redis-cli -a PASSWORD ping | grep -q PONG; do sleep 1; done; echo key=$(redis-cli -a PASSWORD get key)", "key=42")
	if lab.Greet(net.Dial("tcp", addr)) != nil {
		t.Fatal("Redis serves a client without the password")
	}
	conn, err := net.Dial("tcp", addr)
	if lab.Greet(conn, err, "AUTH PASSWORD") == nil {
		t.Fatal("Redis does not serve a client with the password")
	}
	conn.Close()
}

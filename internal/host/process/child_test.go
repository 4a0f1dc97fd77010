// SPDX-License-Identifier: Apache-2.0

package process

import (
	"os"
	"os/exec"
	"testing"
)

// inChild reports whether this is a process of the test's own. If it is not, it runs the test in one.
// A test that limits the size of files needs that, because the limit would also hit the log that go test keeps for its cache.
func inChild(t *testing.T) bool {
	const inside = "TANDEM_PROCESS_TEST"
	if os.Getenv(inside) != "" {
		return true
	}
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), inside+"=1")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
	return false
}

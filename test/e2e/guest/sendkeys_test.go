// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package guest

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"tandem/test/lab"
)

// tandem send-keys types a text and presses keys, and sends nothing if one of them is wrong.
func TestSendKeys(t *testing.T) {
	t.Parallel()
	c := sit(t, "run", "--firmware", "bios", "--memory", "64M", "--network", "none", "--disk", filepath.Join(lab.Typewriter(t), "disk.raw"))
	c.expect(">")
	name := fmt.Sprint("run:", c.cmd.Process.Pid)
	if _, diag, code := lab.Tandem(t, "send-keys", name, "--text", "lost", "entr"); code == 0 || !strings.Contains(diag, `"entr" is not the name of a key`) {
		t.Errorf("a wrong key: exit code %d: %s", code, diag)
	}
	if _, diag, code := lab.Tandem(t, "send-keys", name, "--text", "Hi, you!", "shift-a", "minus", "enter", "ctrl-j"); code != 0 {
		t.Fatalf("exit code %d: %s", code, diag)
	}
	c.expect("Hi, you!A-")
}

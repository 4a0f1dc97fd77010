// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package admin

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"

	"tandem/test/lab"
)

// What make install and the packages put into a system is whole, and its program runs the
// demo from an empty folder. The packages' turn comes with make trial T=packages-test.
func TestInstalled(t *testing.T) {
	ways := []struct{ name, script string }{
		{"make install", `make -C ../../.. --no-print-directory install BIN="$TANDEM" DESTDIR="$1" PREFIX=/usr`},
	}
	if os.Getenv("TANDEM_PACKAGES") != "" {
		ways = append(ways, []struct{ name, script string }{
			{"deb", `dpkg-deb -x "$TANDEM_PACKAGES"/tandem_*_` + runtime.GOARCH + `.deb "$1"`},
			{"rpm", `bsdtar -xf "$TANDEM_PACKAGES"/tandem-[0-9]*.$(uname -m).rpm -C "$1"`},
		}...)
	}
	for _, w := range ways {
		t.Run(w.name, func(t *testing.T) {
			lab.Binary(t)
			root := t.TempDir()
			if out, err := exec.Command("sh", "-ec", w.script, "sh", root).CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			for _, name := range []string{
				"bin/tandem", "share/man/man1/tandem-run.1.gz", "share/fish/vendor_completions.d/tandem.fish",
				"share/bash-completion/completions/tandem", "share/zsh/*/_tandem",
				"lib/systemd/system/tandem-node.service", "lib/sysusers.d/tandem.conf",
			} {
				if found, _ := filepath.Glob(filepath.Join(root, "usr", name)); len(found) != 1 {
					t.Errorf("/usr/%s is not there", name)
				}
			}
			t.Setenv("TANDEM", filepath.Join(root, "usr/bin/tandem"))
			t.Chdir(t.TempDir())
			lab.CheckDemo(t, lab.RunDemo(t))
		})
	}
}

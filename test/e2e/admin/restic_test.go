// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package admin

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"tandem/internal/base/tier"
	"tandem/internal/base/tooltest"
)

var (
	backupScript = regexp.MustCompile("(?ms)^```sh\n(.*?restic backup.*?)^```")
	restoreLine  = regexp.MustCompile(`restic dump .*\| tandem snapshot import`)
)

// The manual's script for restic saves a new snapshot or fails, and leaves neither a snapshot nor an incomplete backup behind.
// The manual's restore finds the VM's backup among those of others.
func TestResticRecipe(t *testing.T) {
	tier.Trial(t)
	restic := os.Getenv("TANDEM_RESTIC")
	if restic == "" {
		tooltest.Missing(t, "restic is needed: run make trial T=restic-test")
	}
	page, c := document(t, "data/snapshots.md"), newReadersCluster(t)
	c.Must(os.Symlink(restic, c.Path("bin", "restic")))
	c.Must(os.WriteFile(c.Path("a", "home", "backup"), []byte(backupScript.FindStringSubmatch(page)[1]), 0o755))
	const repository = "export RESTIC_REPOSITORY=repository RESTIC_PASSWORD=test; "
	run := func(line string) string { return c.typed(step{"a", repository + line}) }
	run("restic init")
	c.prepareFor("")
	old, _, _ := strings.Cut(run("tandem snapshot create db"), " ")
	wantBackups := func(want int) {
		t.Helper()
		if list := run("restic snapshots"); strings.Count(list, "/db.snapshot") != want {
			t.Errorf("want %d backups:\n%s", want, list)
		}
		c.Until("only the old snapshot", time.Minute, func() bool {
			list := run("tandem snapshot list db")
			return strings.Contains(list, old) && strings.Count(list, "\n") == 2
		})
	}
	run("./backup")
	wantBackups(1)

	// Each failure is a program that stands before the real one in the PATH.
	tandem := c.Path("bin", "tandem")
	for _, f := range []struct{ name, program, script string }{
		{"no-snapshot", "tandem", `[ "$2" != create ] && exec ` + tandem + ` "$@"`},
		{"short-export", "tandem", `[ "$2" = export ] || exec ` + tandem + ` "$@"; ` + tandem + ` "$@" | head -c 100000; exit 1`},
		{"no-repository", "restic", "RESTIC_REPOSITORY=none exec " + restic + ` "$@"`},
		{"interrupted", "restic", "kill $PPID"},
	} {
		dir := c.Path(f.name)
		c.Must(os.Mkdir(dir, 0o755))
		c.Must(os.WriteFile(filepath.Join(dir, f.program), []byte("#!/bin/sh\n"+f.script+"\n"), 0o755))
		if out, err := c.shell("a", repository+"PATH="+dir+":$PATH ./backup").CombinedOutput(); err == nil {
			t.Errorf("%s: the script has succeeded:\n%s", f.name, out)
		}
		wantBackups(1)
	}

	run("echo another | restic backup --stdin --stdin-filename web.snapshot")
	if out := run(restoreLine.FindString(page) + " --verify"); !strings.Contains(out, "undamaged") || strings.Contains(out, old) {
		t.Errorf("the backup is not of a new snapshot: %s", out)
	}
}

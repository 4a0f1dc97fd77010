// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package guest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"tandem/internal/base/tier"
	"tandem/test/lab"
)

// This file has the guest of the FreeBSD trial. docs/reference/RELIABILITY.md says what its boot disk must hold.

// freeBSDBootDisk returns a copy of the disk with FreeBSD's loaders and kernel.
func freeBSDBootDisk(t *testing.T) string {
	t.Helper()
	tier.Trial(t)
	if os.Getenv("FREEBSD") == "" {
		t.Skip("FREEBSD names no disk image")
	}
	disk := filepath.Join(t.TempDir(), "boot.raw")
	runProgram(t, exec.Command("cp", "--sparse=always", os.Getenv("FREEBSD"), disk))
	return disk
}

func runProgram(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %v\n%s", cmd.Args, err, out)
	}
	return strings.TrimSpace(string(out))
}

func goFor(system string, args ...string) *exec.Cmd {
	cmd := exec.Command("go", args...)
	cmd.Env = append(os.Environ(), "GOOS="+system, "GOARCH=amd64", "CGO_ENABLED=0")
	return cmd
}

// freeBSDRootDisk builds a root file system with bsdinit, and with the tests of some of Go's packages.
func freeBSDRootDisk(t *testing.T, packages ...string) string {
	t.Helper()
	root, disk := t.TempDir(), filepath.Join(t.TempDir(), "root.iso")
	runProgram(t, exec.Command("mkdir", root+"/dev", root+"/tmp", root+"/tests"))
	runProgram(t, goFor("freebsd", "build", "-o", root+"/sbin/init", "./testdata/bsdinit"))
	for _, name := range packages { // tests read the files of their directory
		source := runProgram(t, goFor("freebsd", "list", "-f", "{{.Dir}}", name))
		runProgram(t, exec.Command("cp", "-r", "--no-preserve=mode", source, root+"/tests/"+name))
		runProgram(t, goFor("freebsd", "test", "-c", "-o", root+"/tests/"+name+".test", name))
	}
	runProgram(t, exec.Command("xorriso", "-as", "mkisofs", "-quiet", "-R", "-o", disk, root))
	return disk
}

// bsdInit is the console of a guest that runs bsdinit.
type bsdInit struct{ *lab.Console }

func awaitBSDInit(c *lab.Console) bsdInit {
	c.T.Helper()
	c.Expect("init is ready")
	return bsdInit{c}
}

// do gives a command, and returns its result.
func (b bsdInit) do(command string) string {
	b.T.Helper()
	b.TypeLine(command)
	return b.result(command)
}

func (b bsdInit) result(command string) string {
	b.T.Helper()
	for {
		line := b.Expect(":")
		if _, result, done := strings.Cut(line, "done:"); done {
			return strings.TrimSpace(result)
		}
		if strings.HasPrefix(line, "failed:") {
			b.T.Fatalf("%s %s\n%s", command, line, b.Tail())
		}
	}
}

func (b bsdInit) number(command string) int64 {
	b.T.Helper()
	return lab.Must(strconv.ParseInt(b.do(command), 10, 64))
}

// hasRightDate fails unless the guest's date comes within less than a counter's wrap of the host's. A wrap that was lost stays lost.
func (b bsdInit) hasRightDate(when string) {
	b.T.Helper()
	const tolerance = 2 * time.Second
	var off time.Duration
	isRight := func() bool { off = time.Until(time.UnixMilli(b.number("date"))); return off.Abs() < tolerance }
	if !lab.Eventually(30*time.Second, time.Second, isRight) {
		b.T.Fatalf("%s, the guest's date is off by %v", when, off.Round(time.Millisecond))
	}
	b.T.Logf("%s, the guest's date is off by %v", when, off.Round(time.Millisecond))
}

// testOutcomes waits for the tests of a package of Go's, and returns PASS, FAIL or SKIP for each.
func (b bsdInit) testOutcomes(name string) map[string]string {
	b.T.Helper()
	before := b.Seen.Len()
	b.result("test " + name)
	outcomes := map[string]string{}
	for line := range strings.Lines(b.Seen.String()[before:]) {
		if words := strings.Fields(line); len(words) == 3 && words[0] == "outcome" {
			outcomes[words[1]] = words[2]
		}
	}
	return outcomes
}

func (b bsdInit) powerOff() {
	b.T.Helper()
	b.TypeLine("poweroff")
	if code := b.Wait(); code != 0 {
		b.T.Errorf("exit code %d after poweroff:\n%s", code, b.Tail())
	}
}

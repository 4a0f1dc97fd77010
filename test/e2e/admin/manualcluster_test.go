// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package admin

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/pagetest"
	"tandem/internal/base/testhook"
	"tandem/internal/cluster"
	"tandem/test/lab"
)

// readersCluster is the tutorial's cluster, with its names, addresses and paths. It has no systemd.
type readersCluster struct {
	*lab.Lab
	archiveKey string
}

func newReadersCluster(t *testing.T) *readersCluster {
	t.Helper()
	c := &readersCluster{Lab: lab.New(t, "a", "b", "c")}
	c.AllowTaps()
	c.Run("install", "-D", c.Program, c.Path("bin", "tandem"))
	c.Run("mkdir", "-p", c.Path("mnt", "nas", "tandem"), c.Path("a", "lib", "tandem", "images"))
	c.Run("mv", lab.Guest(t), c.Path("a", "lib", "tandem", "images", "db"))
	c.Must(lab.ConfigureRedis(c.Path("a", "lib", "tandem", "images", "db"), "requirepass "+tutorialPassword+"\n"))
	c.IP("-n", c.NS(lab.World), "addr", "add", "10.0.0.254/24", "dev", "br0")
	for i, host := range c.Members {
		c.Run("mkdir", "-p", c.Path(host, "lib"), c.Path(host, "home"))
		c.Batch(host, "addr flush dev eth0", fmt.Sprintf("addr add 10.0.0.%d/24 dev eth0", i+1))
		c.boot(host)
	}
	token := ""
	for _, s := range tutorial(t) {
		switch {
		case strings.HasPrefix(s.line, "tandem cluster init"):
			token = joinToken.FindString(c.typed(s))
		case strings.HasPrefix(s.line, "tandem cluster join"):
			c.typed(step{s.host, withToken(s.line, token)})
		case strings.HasPrefix(s.line, "tandem create") && pagetest.Updating(): // the pages show the default timeout
			c.typed(s)
		case strings.HasPrefix(s.line, "tandem create"): // the timeout is for a busy test machine
			c.typed(step{s.host, s.line + " --timeout 2s"})
		}
	}
	return c
}

// shell prepares a line for a host's shell, in which /var/lib, /mnt and the host name are the host's own.
func (c *readersCluster) shell(host, line string) *exec.Cmd {
	script := fmt.Sprintf("mount --bind %s /var/lib; mount --bind %s /mnt; echo %s >/proc/sys/kernel/hostname; %s", c.Path(host, "lib"), c.Path("mnt"), host, line)
	cmd := exec.Command("ip", "netns", "exec", c.NS(host), "unshare", "--uts", "sh", "-ec", script)
	cmd.Dir = c.Path(host, "home")
	cmd.Env = []string{"PATH=" + c.Path("bin") + ":" + os.Getenv("PATH"), "HOME=" + cmd.Dir, "TZ=UTC", "TANDEM_RUN=" + c.Path(host, "run"), testhook.SharedCPUsVariable + "=1"}
	return cmd
}

// boot starts the daemon of a server, or the witness.
func (c *readersCluster) boot(host string) {
	c.T.Helper()
	line := "exec tandem witness"
	if host != "c" {
		line = "exec tandem node --user " + lab.ReplicaUser
		if len(c.NodeFlags) > 0 {
			line = "exec tandem node --user ''"
		}
	}
	cmd := c.shell(host, line+" --run $TANDEM_RUN >>"+c.Path(host+"-node.log")+" 2>&1")
	c.Must(cmd.Start())
	go func() { _ = cmd.Wait() }() // the lab ends it
	c.Until("the daemon of "+host, 2*time.Minute, func() bool { _, err := os.Stat(c.Path(host, "run", client.Socket)); return err == nil })
}

// typed runs a command, and returns its warnings and its output, without its progress. Only tandem status may have an exit code other than 0.
func (c *readersCluster) typed(s step) string {
	c.T.Helper()
	var diag strings.Builder
	cmd := c.shell(s.host, s.line)
	cmd.Stderr = &diag
	out, err := cmd.Output()
	if err != nil && s.line != "tandem status" {
		c.Fatalf("%s# %s: %v\n%s%s", s.host, s.line, err, out, diag.String())
	}
	c.archiveKey = cmp.Or(archiveKeyLine.FindString(string(out)), c.archiveKey)
	if len(out) == 0 { // it has only a summary
		return progressLine.ReplaceAllString(diag.String(), "")
	}
	return strings.Join(warningLine.FindAllString(diag.String(), -1), "") + trailingSpace.ReplaceAllString(string(out), "")
}

var (
	trailingSpace  = regexp.MustCompile(`(?m) +$`)
	progressLine   = regexp.MustCompile(`(?m)^[a-z]+ing [^:\n]*\n`) // a phase shows only if it takes a while
	warningLine    = regexp.MustCompile(`.*warning: .*\n`)
	archiveKeyLine = regexp.MustCompile(`TANDEM-KEY-\S+`)
)

// prepareFor lets the time pass that a reader would take before a command.
func (c *readersCluster) prepareFor(line string) {
	c.T.Helper()
	switch {
	case strings.Contains(line, "archive history"):
		c.typed(step{"a", "echo " + c.archiveKey + " | tandem archive confirm offsite --key-file -"})
		c.Until("some history", 5*time.Minute, func() bool {
			return c.shell("a", "tandem archive ls db / --at '20s ago'").Run() == nil
		})
	case strings.Contains(line, "snapshot list"):
		c.Until("the snapshot's copy", 5*time.Minute, func() bool { return strings.Contains(c.typed(step{"a", line}), " a,b ") })
	case strings.Contains(line, "ft status"):
		c.Until("an estimate of the pause", 5*time.Minute, func() bool { return c.VM("a", "db").FailoverSeconds > 0 })
	case strings.Contains(line, "cluster restore"):
		return
	}
	c.Until("a cluster at rest", 5*time.Minute, func() bool {
		v := c.VM("a", "db")
		isProven := v.Protected && v.GuestAnswers.Verdict == client.Yes && v.FailoverWorks.Verdict == client.Yes
		isProven = isProven && !strings.Contains(c.typed(step{"a", "tandem info db"}), " pending")
		isEvacuated := v.Status == cluster.NeedsBackup.String() && slices.Contains(strings.Fields(c.typed(step{"a", "tandem status"})), "safe")
		return isProven || isEvacuated
	})
}

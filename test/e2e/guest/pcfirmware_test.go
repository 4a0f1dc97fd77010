// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package guest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/internal/image"
	"tandem/internal/image/debian"
	"tandem/test/lab"
)

// Debian's boot loaders start under OVMF and SeaBIOS, and each run replays on the interpreter with equal
// hashes. The interpreter is slow, so a run ends as soon as the last program has shown that it works.
func TestFirmwareReplay(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	linux := func(build func(*testing.T, string) string) func(*testing.T) string {
		return func(t *testing.T) string { return build(t, lab.GuestFor(t, image.AMD64)) }
	}
	for _, c := range []struct {
		name   string
		disk   func(*testing.T) string
		flags  string
		prints []string
	}{
		{"shim and GRUB", linux(lab.ShimDisk), "--firmware uefi --cpus 2", []string{`\EFI\debian\shimx64.efi`, lab.GrubReady, "EFI stub: Loaded initrd"}},
		{"systemd-boot", linux(lab.SystemdBootDisk), "--firmware uefi", []string{"EFI stub: Loaded initrd"}},
		{"GRUB and GNU Mach", lab.MachDisk, "--firmware bios --memory 5G", []string{lab.GrubReady, "vm_page: HIGHMEM", "bootstrap_create"}},
		{"syslinux and memtest86+", lab.MemtestDisk, "--firmware bios --cpus 2 --memory 64M", []string{"SYSLINUX", "Memtest86+", "2 Threads", "Address test", "Errors: 0"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			trialOnly(t, c.name == "shim and GRUB")
			t.Parallel()
			log := filepath.Join(t.TempDir(), "boot.log")
			p := sit(t, append([]string{"run", "--disk", c.disk(t), "--record", log}, strings.Fields(c.flags)...)...)
			for _, text := range c.prints {
				p.expect(text)
			}
			p.types("\x01x\x01x")
			p.leaves(0)
			replays(t, log, "--engine", "interpreter")
		})
	}
}

// An imported disk boots Linux through either firmware, with all its vCPUs, its memory above 4 GiB and its UUID.
func TestFirmwareLinux(t *testing.T) {
	t.Parallel()
	const uuid = "4f9e1c52-7b0d-4a6e-9c31-d2a85e07b6f4"
	for firmware, disk := range map[string]func(*testing.T, string) string{"uefi": lab.SystemdBootDisk, "bios": lab.BIOSLinuxDisk} {
		t.Run(firmware, func(t *testing.T) {
			root, img := lab.GuestFor(t, image.AMD64), filepath.Join(t.TempDir(), "image")
			if out, diag, code := lab.Tandem(t, "image", "import", disk(t, root), img, "--firmware", firmware); code != 0 {
				t.Fatalf("import: exit code %d: %s%s", code, out, diag)
			}
			c := lab.Start(t, "run", img, "--disk", image.DiskPath(root), "--cpus", "2", "--memory", "5G", "--uuid", uuid)
			c.Expect(lab.Ready)
			c.Ask(`echo $(nproc) $(cat /sys/class/dmi/id/product_uuid) $(awk '/MemTotal/ {print int($2/2^20+.5)}' /proc/meminfo)G $(test -d /sys/firmware/efi && echo uefi || echo bios)`,
				"2 "+uuid+" 5G "+firmware)
			if code := c.PowerOff(); code != 0 {
				t.Errorf("exit code %d after poweroff", code)
			}
		})
	}
}

// efiShell talks to the UEFI shell, into which OVMF falls when no disk boots. The shell keeps what
// "set" assigns in a UEFI variable.
type efiShell struct{ *lab.Console }

// hasWord checks the variable. The question is new each time, because a console repeats old output.
func (s efiShell) hasWord(want string) {
	s.T.Helper()
	mark := fmt.Sprint(time.Now().UnixNano())
	s.Ask("\recho "+mark+"=%word%=\r", mark+"="+want+"=")
}

func (s efiShell) replaceWord(was, next string) {
	s.T.Helper()
	s.hasWord(was)
	s.TypeLine("set word " + next + "\r")
	s.hasWord(next)
}

func (s efiShell) uuid() string {
	s.T.Helper()
	s.TypeLine("smbiosview -t 1\r")
	s.Expect("Dump Uuid")
	return s.Expect("00000000:")
}

// Under tandem run, a UEFI variable survives a power-off and the UUID stays.
func TestVariablesOfRun(t *testing.T) {
	t.Parallel()
	disk := filepath.Join(t.TempDir(), "empty.raw")
	if err := os.WriteFile(disk, make([]byte, 1<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	var uuids []string
	for _, words := range [][2]string{{"", "first"}, {"first", "second"}} {
		s := efiShell{lab.Start(t, "run", "--firmware", "uefi", "--disk", disk, "--network", "none")}
		s.Expect("UEFI Interactive Shell")
		s.replaceWord(words[0], words[1])
		uuids = append(uuids, s.uuid())
		s.TypeLine("reset -s\r")
		if code := s.Wait(); code != 0 {
			t.Fatalf("exit code %d", code)
		}
	}
	if uuids[0] != uuids[1] {
		t.Errorf("the UUID has changed: %q", uuids)
	}
}

// A VM with only an empty disk fails over while it is in its firmware, which only one host had. Its UEFI
// variables survive that, a migration and the loss of both hosts, and go with its snapshots and clones.
func TestVariablesInCluster(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	firmware, err := debian.FetchFirmware(context.Background(), image.UEFI, debian.Options{})
	if err != nil {
		t.Fatal(err)
	}
	c := lab.NewTwoServers(t, "none")
	c.Run("install", "-D", firmware, c.Path("a", "state", "downloads", "firmware", "uefi.zip")) // the hosts have no mirror
	c.Ask("a", "create", "vm", "--firmware", "uefi", "--disk", "replicated,size=8M", "--memory", "128M", "--timeout", "1s", "--ft", "--start")
	shell := func(vm string) efiShell {
		t.Helper()
		c.Until(vm+" runs", 3*time.Minute, func() bool {
			v := c.VM("w", vm)
			return v.Primary != nil && v.Primary.State == "running" && c.IsRunning(v.Primary.Node, vm)
		})
		return efiShell{c.Console("w", vm)}
	}
	first := c.Protected("vm").Primary.Node
	s := shell("vm")
	s.replaceWord("", "first")
	uuid := s.uuid()
	c.Must(syscall.Kill(c.PID(first, "vm"), syscall.SIGKILL))
	s.replaceWord("first", "second")
	if v := c.Protected("vm"); v.Primary.Node == first || strings.Count(s.Seen.String(), "UEFI Interactive Shell") > 1 {
		c.Fatalf("the VM did not fail over, but runs on %s:\n%s", v.Primary.Node, s.Tail())
	}
	c.Ask("a", "migrate", "vm", "--to", first)
	c.Until("the VM has migrated", time.Minute, func() bool { v := c.VM("w", "vm"); return v.Protected && v.Primary.Node == first })
	c.Ask("a", "snapshot", "create", "vm")
	snapshot := strings.Fields(strings.Split(c.Ask("a", "snapshot", "list", "vm"), "\n")[1])[0]
	s.replaceWord("second", "third")
	c.Until("the variable is stored", time.Minute, func() bool { return lastWord(c, "vm") == "third" })

	c.PowerOff("a", "b")
	c.PowerOn("a")
	c.PowerOn("b")
	s = shell("vm")
	s.replaceWord("third", "fourth")
	if got := s.uuid(); got != uuid {
		t.Errorf("the UUID was %q, and is %q after a restart", uuid, got)
	}
	c.Ask("a", "stop", "vm", "--yes")
	c.Until("the VM is off", time.Minute, func() bool { return !c.IsRunning("a", "vm") && !c.IsRunning("b", "vm") })
	c.AskUntilAccepted("a", "clone", "vm", "copy", "--start", "--ft=false")
	s = shell("copy")
	if s.hasWord("fourth"); s.uuid() == uuid {
		t.Errorf("the clone has the UUID of the original, %q", uuid)
	}
	c.Ask("a", "stop", "copy", "--yes")

	stored := func(vm, want, after string) {
		t.Helper()
		c.Until(vm+" has the variable "+want+" after "+after, time.Minute, func() bool { return lastWord(c, vm) == want })
	}
	c.Ask("a", "snapshot", "create", "vm") // of a VM that is off
	c.AskUntilAccepted("a", "snapshot", "restore", "vm", snapshot, "--yes")
	stored("vm", "second", "a restore")
	c.Ask("a", "snapshot", "export", "vm", "latest", c.Path("vm.snapshot"))
	c.Ask("b", "snapshot", "import", c.Path("vm.snapshot"), "--name", "imported")
	stored("imported", "fourth", "an import")
}

// lastWord returns the newest value that a VM's stored variables have for the word. Old values stay in the flash.
func lastWord(l *lab.Lab, vm string) string {
	l.T.Helper()
	var backup client.Backup
	os.Remove(l.Path("cluster.json"))
	l.Ask("a", "cluster", "backup", l.Path("cluster.json"))
	text, err := os.ReadFile(l.Path("cluster.json"))
	l.Must(errors.Join(err, json.Unmarshal(text, &backup)))
	flash, err := backup.Variables[vm].Flash()
	l.Must(err)
	words := storedWord.FindAllSubmatch(bytes.ReplaceAll(flash, []byte{0}, nil), -1)
	if len(words) == 0 {
		return ""
	}
	return string(words[len(words)-1][1])
}

var storedWord = regexp.MustCompile(`word([a-z]+)`)

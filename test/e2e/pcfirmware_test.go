// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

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
)

// Debian's boot loaders start under OVMF and SeaBIOS, and each run replays on the interpreter with equal
// hashes. The interpreter is slow, so a run ends as soon as the last program has shown that it works.
func TestFirmwareReplay(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	linux := func(build func(*testing.T, string) string) func(*testing.T) string {
		return func(t *testing.T) string { return build(t, guestFor(t, image.AMD64)) }
	}
	for _, c := range []struct {
		name   string
		disk   func(*testing.T) string
		flags  string
		prints []string
	}{
		{"shim and GRUB", linux(shimDisk), "--firmware uefi --cpus 2", []string{`\EFI\debian\shimx64.efi`, grubReady, "EFI stub: Loaded initrd"}},
		{"systemd-boot", linux(systemdBootDisk), "--firmware uefi", []string{"EFI stub: Loaded initrd"}},
		{"GRUB and GNU Mach", machDisk, "--firmware bios --memory 5G", []string{grubReady, "vm_page: HIGHMEM", "bootstrap_create"}},
		{"syslinux and memtest86+", memtestDisk, "--firmware bios --cpus 2 --memory 64M", []string{"SYSLINUX", "Memtest86+", "2 Threads", "Address test", "Errors: 0"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			trialOnly(t, c.name == "shim and GRUB")
			t.Parallel()
			log := filepath.Join(t.TempDir(), "boot.log")
			p := sit(t, append([]string{"run", "--disk", c.disk(t), "--record", log}, strings.Fields(c.flags)...)...)
			for _, text := range c.prints {
				p.expect(text)
			}
			p.types("\x01x")
			p.leaves(0)
			replays(t, log, "--engine", "interpreter")
		})
	}
}

// An imported disk boots Linux through either firmware, with all its vCPUs, its memory above 4 GiB and its UUID.
func TestFirmwareLinux(t *testing.T) {
	t.Parallel()
	const uuid = "4f9e1c52-7b0d-4a6e-9c31-d2a85e07b6f4"
	for firmware, disk := range map[string]func(*testing.T, string) string{"uefi": systemdBootDisk, "bios": biosLinuxDisk} {
		t.Run(firmware, func(t *testing.T) {
			root, img := guestFor(t, image.AMD64), filepath.Join(t.TempDir(), "image")
			if out, diag, code := tandem(t, "image", "import", disk(t, root), img, "--firmware", firmware); code != 0 {
				t.Fatalf("import: exit code %d: %s%s", code, out, diag)
			}
			c := start(t, "run", img, "--disk", image.DiskPath(root), "--cpus", "2", "--memory", "5G", "--uuid", uuid)
			c.expect(ready)
			c.ask(`echo $(nproc) $(cat /sys/class/dmi/id/product_uuid) $(awk '/MemTotal/ {print int($2/2^20+.5)}' /proc/meminfo)G $(test -d /sys/firmware/efi && echo uefi || echo bios)`,
				"2 "+uuid+" 5G "+firmware)
			if code := c.powerOff(); code != 0 {
				t.Errorf("exit code %d after poweroff", code)
			}
		})
	}
}

// efiShell talks to the UEFI shell, into which OVMF falls when no disk boots. The shell keeps what
// "set" assigns in a UEFI variable.
type efiShell struct{ *console }

// hasWord checks the variable. The question is new each time, because a console repeats old output.
func (s efiShell) hasWord(want string) {
	s.t.Helper()
	mark := fmt.Sprint(time.Now().UnixNano())
	s.ask("\recho "+mark+"=%word%=\r", mark+"="+want+"=")
}

func (s efiShell) replaceWord(was, next string) {
	s.t.Helper()
	s.hasWord(was)
	s.typeLine("set word " + next + "\r")
	s.hasWord(next)
}

func (s efiShell) uuid() string {
	s.t.Helper()
	s.typeLine("smbiosview -t 1\r")
	s.expect("Dump Uuid")
	return s.expect("00000000:")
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
		s := efiShell{start(t, "run", "--firmware", "uefi", "--disk", disk, "--network", "none")}
		s.expect("UEFI Interactive Shell")
		s.replaceWord(words[0], words[1])
		uuids = append(uuids, s.uuid())
		s.typeLine("reset -s\r")
		if code := s.wait(); code != 0 {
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
	c := newTwoServers(t, "none")
	c.run("install", "-D", firmware, c.path("a", "state", "downloads", "firmware", "uefi.zip")) // the hosts have no mirror
	c.ask("a", "create", "vm", "--firmware", "uefi", "--disk", "replicated,size=8M", "--memory", "128M", "--timeout", "1s", "--ft", "--start")
	shell := func(vm string) efiShell {
		t.Helper()
		c.until(vm+" runs", 3*time.Minute, func() bool {
			v := c.vm("w", vm)
			return v.Primary != nil && v.Primary.State == "running" && c.isRunning(v.Primary.Node, vm)
		})
		return efiShell{c.console("w", vm)}
	}
	first := c.protected("vm").Primary.Node
	s := shell("vm")
	s.replaceWord("", "first")
	uuid := s.uuid()
	c.must(syscall.Kill(c.pid(first, "vm"), syscall.SIGKILL))
	s.replaceWord("first", "second")
	if v := c.protected("vm"); v.Primary.Node == first || strings.Count(s.seen.String(), "UEFI Interactive Shell") > 1 {
		c.fatalf("the VM did not fail over, but runs on %s:\n%s", v.Primary.Node, s.tail())
	}
	c.ask("a", "migrate", "vm", "--to", first)
	c.until("the VM has migrated", time.Minute, func() bool { v := c.vm("w", "vm"); return v.Protected && v.Primary.Node == first })
	c.ask("a", "snapshot", "create", "vm")
	snapshot := strings.Fields(strings.Split(c.ask("a", "snapshot", "list", "vm"), "\n")[1])[0]
	s.replaceWord("second", "third")
	c.until("the variable is stored", time.Minute, func() bool { return c.lastWord("vm") == "third" })

	c.powerOff("a", "b")
	c.powerOn("a")
	c.powerOn("b")
	s = shell("vm")
	s.replaceWord("third", "fourth")
	if got := s.uuid(); got != uuid {
		t.Errorf("the UUID was %q, and is %q after a restart", uuid, got)
	}
	c.ask("a", "stop", "vm")
	c.until("the VM is off", time.Minute, func() bool { return !c.isRunning("a", "vm") && !c.isRunning("b", "vm") })
	c.ask1("a", "clone", "vm", "copy", "--start", "--ft=false")
	s = shell("copy")
	if s.hasWord("fourth"); s.uuid() == uuid {
		t.Errorf("the clone has the UUID of the original, %q", uuid)
	}
	c.ask("a", "stop", "copy")

	stored := func(vm, want, after string) {
		t.Helper()
		c.until(vm+" has the variable "+want+" after "+after, time.Minute, func() bool { return c.lastWord(vm) == want })
	}
	c.ask("a", "snapshot", "create", "vm") // of a VM that is off
	c.ask1("a", "snapshot", "restore", "vm", snapshot)
	stored("vm", "second", "a restore")
	c.ask("a", "snapshot", "export", "vm", "latest", c.path("vm.snapshot"))
	c.ask("b", "snapshot", "import", c.path("vm.snapshot"), "--name", "imported")
	stored("imported", "fourth", "an import")
}

// lastWord returns the newest value that a VM's stored variables have for the word. Old values stay in the flash.
func (l *lab) lastWord(vm string) string {
	l.t.Helper()
	var backup client.Backup
	os.Remove(l.path("cluster.json"))
	l.ask("a", "cluster", "backup", l.path("cluster.json"))
	text, err := os.ReadFile(l.path("cluster.json"))
	l.must(errors.Join(err, json.Unmarshal(text, &backup)))
	flash, err := backup.Variables[vm].Flash()
	l.must(err)
	words := storedWord.FindAllSubmatch(bytes.ReplaceAll(flash, []byte{0}, nil), -1)
	if len(words) == 0 {
		return ""
	}
	return string(words[len(words)-1][1])
}

var storedWord = regexp.MustCompile(`word([a-z]+)`)

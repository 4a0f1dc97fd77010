// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package admin

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/internal/host/volume"
	"tandem/test/lab"
)

// project is the configuration of docs/run/automation.md, beside two servers and a witness.
type project struct {
	*lab.Lab
	dir, config, token string
}

const plantDB = "plant-db"

func newProject(t *testing.T) *project {
	t.Helper()
	tier.Trial(t)
	tier.Input(t, "TANDEM_TOFU")
	img := lab.Guest(t)
	images := filepath.Dir(img)
	t.Setenv("TANDEM_IMAGES", images)
	p := &project{Lab: lab.NewTwoServers(t, lab.LANNetwork), dir: t.TempDir()}
	p.Must(os.Rename(img, filepath.Join(images, "db")))
	p.Must(os.Symlink(os.Getenv("TANDEM_PLUGINS"), filepath.Join(p.dir, ".terraform.d")))
	p.Run("cp", p.Path("a", "state", "pki", "ca.pem"), p.dir)
	p.token = p.tokenOfManual("tofu")
	p.config = strings.ReplaceAll(example(t, "required_providers"), "10.0.0.", "10.99.0.1")
	p.edit("  ft ", "  timeout = \"2s\"\n  ft ") // for a busy test machine

	// The lab has no DHCP server, and a VM whose service port has never answered is not protected.
	p.add(`append = "tandem.ip=` + lab.LANGuest + `/24"`)
	return p
}

// tokenOfManual runs the manual's command for the token with a name.
func (p *project) tokenOfManual(name string) string {
	line := regexp.MustCompile(`a# tandem (cluster token create .*--name ` + name + `.*)`).FindStringSubmatch(document(p.T, "run/automation.md"))[1]
	return strings.TrimSpace(p.Ask("a", strings.Fields(strings.ReplaceAll(line, "'", ""))...))
}

// edit replaces texts in the configuration, each by the one that follows it.
func (p *project) edit(pairs ...string) {
	p.T.Helper()
	for pair := range slices.Chunk(pairs, 2) {
		if !strings.Contains(p.config, pair[0]) {
			p.T.Fatalf("no %q in\n%s", pair[0], p.config)
		}
		p.config = strings.Replace(p.config, pair[0], pair[1], 1)
	}
	p.Must(os.WriteFile(filepath.Join(p.dir, "main.tf"), []byte(p.config), 0o600))
}

// add puts attributes into the VM.
func (p *project) add(lines ...string) { p.edit("  ft ", strings.Join(lines, "\n")+"\n  ft ") }

// tofu runs a command line, which must end with an exit code and print some texts.
func (p *project) tofu(line string, code int, texts ...string) {
	p.T.Helper()
	out, err := shellOn(p.Lab, p.dir, strings.ReplaceAll(line, "tofu ", `"$TOFU" `), "TOFU="+os.Getenv("TANDEM_TOFU"), "TANDEM_TOKEN="+p.token,
		"TF_CLI_ARGS=-no-color", "TF_CLI_ARGS_apply=-auto-approve", "TF_CLI_ARGS_destroy=-auto-approve", "CHECKPOINT_DISABLE=1")
	exit := new(exec.ExitError)
	words := strings.Join(strings.Fields(out), " ")
	if (err != nil || code != 0) && (!errors.As(err, &exit) || exit.ExitCode() != code) || slices.ContainsFunc(texts, func(s string) bool { return !strings.Contains(words, s) }) {
		p.Fatalf("%s: %v; want exit code %d and %q:\n%s", line, err, code, texts, out)
	}
}

func (p *project) planIsEmpty() { p.T.Helper(); p.tofu("tofu plan -detailed-exitcode", 0) }

// apply checks that there is a change with some texts, and none afterwards. It returns the VM.
func (p *project) apply(what string, texts ...string) client.VMInfo {
	p.T.Helper()
	began := time.Now()
	p.tofu("tofu apply", 0, append(texts, "Plan:")...)
	v := p.VM("w", plantDB)
	p.planIsEmpty()
	p.T.Logf("%5.1f s  %s", time.Since(began).Seconds(), what)
	return v
}

func (p *project) check(ok bool, what string) {
	p.T.Helper()
	if !ok {
		p.Fatalf("not so: %s\n%s", what, p.Ask("w", "info", plantDB, "--format", "json"))
	}
}

const inPlace = "0 to add, 1 to change, 0 to destroy"

// The real OpenTofu applies the manual's example to real daemons. The plan is empty after each kind of change and
// after failures, changes by hand are undone, and disks are deleted only on request.
func TestProvider(t *testing.T) {
	p := newProject(t)
	p.tofu(example(t, "tofu init"), 0, "2 added", `"a", "b", "w",`, `"db",`)
	first := p.VM("w", plantDB)
	p.check(first.Protected && first.Schedule != nil && first.Spec.Sizes[1] == 1<<30, "the VM is protected, and has its schedule and disks")
	p.planIsEmpty()
	p.Console("a", plantDB).Expect(lab.Ready)

	p.changeRunning()
	p.undoChangesByHand()
	p.loseHost()
	p.moveDisk()
	p.restart()
	p.check(p.VM("w", plantDB).Made.Equal(first.Made), "it is still the same VM")
	p.importAsTenant()
	p.replaceAndDestroy()
}

// An archive and a VM that writes to it come from one configuration. Giving the key confirms it.
func TestProviderArchive(t *testing.T) {
	p := newProject(t)
	p.config += fmt.Sprintf(`
resource "tandem_archive" "nas" {
  name    = "nas"
  address = %q
  # the key
}
output "key" {
  value     = tandem_archive.nas.new_key
  sensitive = true
}`, p.Path("vault"))
	p.add("archive = tandem_archive.nas.name", `archive_keep = "2d"`)
	p.tofu("tofu init && tofu apply && tofu output -raw key >key", 0)
	p.planIsEmpty()
	p.Archived("w", plantDB, time.Now())
	p.edit("# the key", "key = file(\"key\")\n  append_only = true")
	p.check(p.apply("the key is given", inPlace).Archive.KeyConfirmed, "the key is confirmed")
	p.tofu("tofu destroy", 0)
	if left := p.Ask("a", "archive", "list", "--format", "json"); strings.TrimSpace(left) != "[]" {
		t.Errorf("the cluster still has %s", left)
	}
}

func (p *project) changeRunning() {
	p.add(`labels = []`, `groups = ["plant"]`, `host = "b"`, `on_crash = "report"`, `hang_timeout = "1m"`, `service_port = 6379`, `host_mmu = false`)
	p.edit("keep = 8", "keep = 3", `1 = { size = "1G" }`, "1 = { size = \"1536M\" }\n2 = { size = \"64M\", source = \"replicated,flush=one\" }")
	v := p.apply("settings, the schedule, a larger and a new disk", inPlace)
	p.check(v.Spec.Host == "b" && v.Spec.Service == 6379 && v.Schedule.Keep == 3 && v.Spec.Sizes[1] == 1536<<20 && volume.Parse(v.Spec.Disks[2]).Options().FlushOne, "the changes are made")

	third := "2 = { size = \"64M\", source = \"replicated,flush=one\" }"
	p.edit(third, "# the third disk")
	p.check(len(p.apply("a disk less", "Disk 2 of plant-db will be detached").Detached) == 1, "the disk is kept")
	p.edit("# the third disk", fmt.Sprintf("2 = { size = \"64M\", source = %q }", volume.Parse(v.Spec.Disks[2]).Address()))
	p.check(volume.Parse(p.apply("the disk returns", inPlace).Spec.Disks[2]).Address() == volume.Parse(v.Spec.Disks[2]).Address(), "it is the same disk")

	p.tofu("tofu taint tandem_vm.db && tofu plan && tofu untaint tandem_vm.db", 0, "if it is tainted, it will be replaced", volume.Parse(v.Spec.Disks[1]).Address())
	p.edit(" 0 = {", " # 0 = {")
	p.tofu("tofu apply", 1, "disk 0 is the guest's root disk")
	p.edit(" # 0 = {", " 0 = {")

	p.edit("ft        = true", "ft        = false")
	p.check(!p.apply("no FT", inPlace).FT, "FT is off")
	p.edit("ft        = false", "ft        = true")
	p.check(p.apply("FT again", inPlace).Protected, "the VM is protected")

	p.edit(`"1536M"`, `"1G"`)
	p.tofu("tofu plan", 1, "cannot shrink")
	p.edit(`"1G"`, `"1536M"`, `"256M"`, `"262144K"`)
	p.planIsEmpty()
}

func (p *project) undoChangesByHand() {
	p.Ask("a", "set", plantDB, "--memory", "300M", "--disk-error", "stop", "--group", "")
	p.Ask("a", "memory", plantDB, "240M", "--yes")
	p.Ask("a", "snapshot", "schedule", plantDB, "--off")
	p.Ask("a", "notify", "remove", "operators")
	p.Ask("a", "notify", "add", "operators", "--webhook", "http://10.99.0.19:8080/other", "--remind", "1h")
	p.edit(`name    = "operators"`, "name = \"operators\"\nremind = \"4h\"\nmonthly_report = true")
	v := p.apply("changes by hand", "0 to add, 2 to change, 0 to destroy", `"300M" -> "262144K"`)
	p.check(v.Spec.Memory == 256<<20 && v.Spec.Target == 0 && v.Spec.DiskError == "" && len(v.Spec.Groups) == 1 && v.Schedule != nil, "they are undone")
	targets := p.Ask("a", "notify", "list", "--format", "json")
	p.check(strings.Contains(targets, `"remind_seconds": 14400`) && strings.Contains(targets, `"monthly_report": true`), "the target has its reminders and reports")
}

// loseHost cuts the power of the provider's first endpoint while it has the primary.
func (p *project) loseHost() {
	if p.Protected(plantDB).Primary.Node != "a" {
		p.Ask("a", "migrate", plantDB, "--to", "a")
		p.Protected(plantDB)
	}
	p.PowerOff("a")
	p.Until("the failover", time.Minute, func() bool { v := p.VM("w", plantDB); return v.Primary != nil && v.Primary.Node == "b" })
	p.planIsEmpty()
	p.PowerOn("a")
	p.Protected(plantDB)
	p.planIsEmpty()
}

func (p *project) moveDisk() {
	const export = "nbd://10.99.0.1:10809/third"
	p.Must(os.Mkdir(p.Path("store"), 0o700))
	p.Start(lab.World, "store", "--listen", "10.99.0.1:10809", "--state", p.Path("store"), "--dir", p.Path("store"))
	p.Until("the store", time.Minute, func() bool {
		_, err := shellOn(p.Lab, p.dir, lab.Binary(p.T)+" store create "+export+" 64M")
		return err == nil
	})
	p.edit(volume.Parse(p.VM("w", plantDB).Spec.Disks[2]).Address(), export)
	v := p.apply("a disk moves to a store", "Disk 2 of plant-db will be moved")
	p.check(v.Protected && v.Spec.Disks[2] == export, "the disk is in the store")
	p.edit(export, "replicated")
	p.check(p.apply("it moves back", "will be moved").Spec.Disks[2] != export, "the disk is replicated")
}

func (p *project) restart() {
	p.edit(`"262144K"`, `"320M"`)
	p.check(p.apply("memory, from the next start", "keeps running as it is").Running != nil, "the guest keeps its size")
	p.edit(`bridge=br0"]`, `bridge=br0", "tap:db1,bridge=br0,vlan=7"]`)
	p.tofu("tofu plan", 1, "allow_restart")
	p.add("allow_restart = true", `shutdown_timeout = "20s"`)
	p.edit("2 = {", "3 = {")
	v := p.apply("another card, and a disk in another drive", "will be shut down and started again", "Disk 2 of plant-db will be detached")
	p.check(v.Protected && v.Running == nil && len(v.Spec.Networks()) == 2 && volume.Parse(v.Spec.Disks[2]).IsEmpty() && v.Spec.Sizes[3] == 64<<20, "it runs with its new hardware")
	p.edit("3 = {", "2 = {")

	p.Ask("a", "stop", plantDB, "--yes")
	p.check(p.apply("started after a stop by hand", inPlace).Protected, "it is protected")
	p.add("power = false")
	p.check(p.apply("off", inPlace).Off(), "it is off")
}

// importAsTenant forgets the state, and imports the VM with a token that is limited to it.
func (p *project) importAsTenant() {
	p.tofu("tofu state rm tandem_notification_target.operators tandem_vm.db", 0)
	p.tofu("tofu apply -target tandem_vm.db", 1, "import it by its name")
	p.tofu("tofu import tandem_notification_target.operators operators && tofu destroy -target tandem_notification_target.operators", 0, "1 destroyed")
	p.edit(regexp.MustCompile(`(?s)resource "tandem_notification_target".*?\n}`).FindString(p.config),
		`data "tandem_vm" "db" { name = "plant-db" }`)
	p.token = p.tokenOfManual("plant")
	p.tofu("tofu import tandem_vm.db plant-db", 0)
	was := p.VM("w", plantDB)
	p.check(p.apply("the options after an import", inPlace).Revision == was.Revision, "the VM is not changed")
	p.edit(`data "tandem_vm" "db" { name = "plant-db" }`, `data "tandem_vm" "db" { name = "other" }`)
	p.tofu("tofu plan", 1, "this token is limited to the VMs plant-*")
	p.edit(`data "tandem_vm" "db" { name = "other" }`, "")
}

func (p *project) replaceAndDestroy() {
	has := func(address string) bool {
		return slices.ContainsFunc(p.Disks("w"), func(f client.ReplicatedFile) bool { return f.Disk == address })
	}
	old := volume.Parse(p.VM("w", plantDB).Spec.Disks[0]).Address()
	p.add(`terminal = "virtio"`)
	second := volume.Parse(p.apply("a new VM", "must be replaced", "its disks will be kept").Spec.Disks[0]).Address()
	p.check(second != old && has(old), "the new VM has new disks, and the old ones are kept")

	p.tofu("tofu destroy", 0, "its disks will be kept", "1 destroyed")
	p.check(p.VM("w", plantDB).Name == "" && has(second), "the VM is gone, and its disk is not")

	p.edit("0 = {}", fmt.Sprintf("0 = { source = %q }", old), "power = false", "delete_disks = true")
	p.edit(`size = "1536M"`, `size = "1536M", source = "replicated,bus=nvme"`, `source = "replicated" }`, `source = "replicated,bus=sata" }`, "vlan=7", "model=e1000e,link=down")
	p.add(`rtc = "local"`, `serial_number = "A-1"`)
	last := p.apply("a VM with a disk that was kept, and other devices", "1 to add")
	p.check(last.Protected && volume.Parse(last.Spec.Disks[1]).Options().Bus == "nvme", "it is protected, and has an NVMe disk")
	p.edit("1 = {", "3 = { size = \"8M\", source = \"replicated,bus=sata\" }\n1 = {")
	p.check(p.apply("a disk in a SATA drive", inPlace).Spec.Sizes[3] == 8<<20, "it is attached")
	p.edit("link=down", "link=up")
	p.check(!strings.Contains(p.apply("a link comes up", inPlace).Spec.Networks()[1], "link=down"), "the link is up")
	p.tofu("tofu destroy", 0, "will be DELETED")
	p.Until("the disk is deleted", time.Minute, func() bool { return !has(volume.Parse(last.Spec.Disks[0]).Address()) })
}

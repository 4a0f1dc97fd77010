// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package guest

import (
	"encoding/json"
	"image/png"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"tandem/internal/host/trial"
	"tandem/internal/image"
	"tandem/test/lab"
)

// A trial boot passes a sound image without changing it, finds a file system that is on no disk, and
// takes a screenshot of a machine that does not boot.
func TestImageCheck(t *testing.T) {
	t.Parallel()
	img, dir := lab.GuestFor(t, image.AMD64), t.TempDir()
	disk := filepath.Join(img, "disk.raw")
	check := func(want string, args ...string) trial.Report {
		t.Helper()
		cmd := exec.Command(lab.Binary(t), append([]string{"image", "check", img, "--format", "json"}, args...)...)
		cmd.Dir = dir
		out, err := cmd.Output()
		var r trial.Report
		if bad := json.Unmarshal(out, &r); bad != nil || r.OK != (err == nil) {
			t.Fatalf("%v, %v: %s", err, bad, out)
		}
		var got []string
		for _, f := range r.Findings {
			got = append(got, f.Check+" "+string(f.Result))
		}
		if strings.Join(got, ", ") != want || r.OK == strings.Contains(want, "failed") {
			t.Errorf("want %s, got %s", want, out)
		}
		return r
	}

	before := lab.Must(os.Stat(disk)).ModTime()
	check("login ok, mount / ok, network card 1 ok")
	if !lab.Must(os.Stat(disk)).ModTime().Equal(before) {
		t.Error("the trial has written to the image's disk")
	}

	if err := os.WriteFile(dir+"/fstab", []byte("LABEL=data /srv ext4 nofail 0 2\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	lab.Run(t, "debugfs", "-w", "-R", "rm /etc/fstab", disk)
	lab.Run(t, "debugfs", "-w", "-R", "write "+dir+"/fstab /etc/fstab", disk)
	check("login ok, mount / ok, mount /srv failed, network card 1 ok")

	r := check("login failed, mount / failed, mount /srv failed, network card 1 not checked", "--firmware", "bios")
	if !strings.Contains(strings.Join(r.Console, "\n"), "No bootable device") {
		t.Errorf("the console's last lines are %q", r.Console)
	}
	file := lab.Must(os.Open(filepath.Join(dir, filepath.Base(img)+"-check.png")))
	defer func() { _ = file.Close() }()
	if size := lab.Must(png.DecodeConfig(file)); size.Width != 720 || size.Height != 400 {
		t.Errorf("the screenshot is %d by %d, and not the BIOS's text mode", size.Width, size.Height)
	}
}

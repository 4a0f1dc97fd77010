// SPDX-License-Identifier: Apache-2.0

package debian

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"tandem/internal/image"
	"tandem/internal/image/ext4"
	"tandem/internal/image/internal/imagetest"
)

// scripted is an archive with a package whose scripts must run, and what they call.
func scripted() []imagetest.Package {
	capable := imagetest.File("./usr/bin/capable", "program")
	capable.PAXRecords = map[string]string{ext4.XattrRecord + "security.capability": "raw"}
	return append(imagetest.Standard(),
		imagetest.Package{Name: "apt"},
		imagetest.Package{Name: "bash", Fields: "Essential: yes\n", Files: []tar.Header{imagetest.File("./usr/bin/bash", "bash")}},
		imagetest.Package{Name: "certificates", Files: []tar.Header{imagetest.Dir("./etc/certificates/"), imagetest.File("./etc/machine-id", "of the build\n"), imagetest.File("./etc/ssh/ssh_host_rsa_key", "secret"),
			imagetest.File("./etc/dropbear/dropbear_rsa_host_key", "secret"), capable},
			Control: map[string]string{"postinst": "#!/bin/sh\n", "preinst": "#!/bin/sh\n", "triggers": "interest-noawait fresh\ninterest /etc/certificates\nactivate fresh\n"}})
}

// Packages with scripts are configured twice, in a VM that the caller has: the job has all
// that dpkg needs there, images of the same packages share what came of it, and none has
// what each guest must have for itself.
func TestConfigure(t *testing.T) {
	a := imagetest.NewArchive(t, scripted())
	var jobs atomic.Int32
	o := Options{Packages: []string{"certificates", "apt"}, Mirror: strings.Replace(a.Mirror, "http://", "http://ada:secret@", 1), Keyring: a.Keyring, CacheDir: a.Cache, Size: 64 << 20,
		Machine: func(_ context.Context, j Job) (int, error) {
			jobs.Add(1)
			fs, err := ext4.OpenReader(io.NewSectionReader(j.Disk, 0, j.Size), j.Size)
			if err != nil {
				return 0, err
			}
			for name, want := range map[string]string{
				"/.configure/preinst":                      "certificates certificates\n",
				"/.configure/triggers":                     "/etc/certificates\nfresh\n",
				"/var/lib/dpkg/triggers/fresh":             "certificates/noawait\n",
				"/var/lib/dpkg/triggers/File":              "/etc/certificates certificates\n",
				"/usr/sbin/policy-rc.d":                    "#!/bin/sh\nexit 101\n",
				"/var/lib/dpkg/info/bash.list":             "/usr/bin/bash\n",
				"/usr/share/base-passwd/no-such":           "",
				"/etc/ssh/ssh_host_rsa_key":                "secret",
				"/var/lib/dpkg/info/certificates.postinst": "#!/bin/sh\n",
			} {
				if b, err := fs.ReadFile(name, 1<<20); string(b) != want {
					t.Errorf("%s holds %q, want %q (%v)", name, b, want, err)
				}
			}
			status, err := fs.ReadFile("/var/lib/dpkg/status", 1<<20)
			if !strings.Contains(string(status), "Package: certificates\nStatus: install ok unpacked\n") || !strings.Contains(string(status), "Package: bash\nStatus: install ok installed\n") {
				t.Errorf("dpkg would configure too much or too little: %v\n%s", err, status)
			}
			fmt.Fprint(j.Console, "Setting up certificates (1.0) ...\r\ntandem: configured 0\r\n")
			return 0, nil
		}}
	for _, host := range []string{"one", "two"} {
		o.Dir, o.Hostname, o.Users = filepath.Join(t.TempDir(), "image"), host, []string{"ada"}
		i, err := Build(context.Background(), o)
		if err != nil {
			t.Fatal(err)
		}
		imagetest.Fsck(t, i.Disk)
		for _, c := range []struct{ command, want string }{
			{"cat /etc/hostname", host + "\n"},
			{"cat /etc/passwd", "root:x:0:0:root:/root:/bin/bash\nada:x:1000:1000::/home/ada:/bin/bash\n"},
			{"cat /etc/shells", "/bin/bash\n"},
			{"stat /etc/shadow", "Group:    42"},
			{"stat /etc/machine-id", "Size: 0"},
			{"cat /etc/apt/sources.list.d/debian.sources", "URIs: " + a.Mirror + "\nSuites: trixie\n"},
			{"ea_list /usr/bin/capable", `security.capability (3) = "raw"`},
			{"stat /usr/bin/dpkg2", "Links: 2"},
			{"stat /bin", `Fast link dest: "usr/bin"`},
		} {
			if out := imagetest.Debugfs(t, i.Disk, c.command); !strings.Contains(out, c.want) {
				t.Errorf("%s: %q is missing from\n%s", c.command, c.want, out)
			}
		}
		for _, name := range []string{"/.configure", "/usr/sbin/policy-rc.d", "/etc/ssh/ssh_host_rsa_key", "/etc/dropbear/dropbear_rsa_host_key"} {
			if out := imagetest.Debugfs(t, i.Disk, "stat "+name); out != "" {
				t.Errorf("%s is in the image", name)
			}
		}
	}
	if jobs.Load() != 2 {
		t.Errorf("%d jobs for two images of the same packages", jobs.Load())
	}
}

// A guest that comes to no end is an error with its last words; packages that fail are told
// and stay as they are. Where no package has a script, no guest runs.
func TestConfigureFails(t *testing.T) {
	a := imagetest.NewArchive(t, scripted())
	said := ""
	build := func(p string, m Machine) error {
		_, err := Build(context.Background(), Options{Dir: filepath.Join(t.TempDir(), "image"), Packages: []string{p}, Mirror: a.Mirror, Keyring: a.Keyring,
			CacheDir: a.Cache, Size: 64 << 20, Machine: m, Progress: image.NewProgress(imagetest.Writer(func(b []byte) { said += string(b) }))})
		return err
	}
	says := func(text string, end error) Machine {
		return func(_ context.Context, j Job) (int, error) {
			if _, err := fmt.Fprint(j.Console, text); err != nil {
				return 0, err
			}
			return 0, end
		}
	}
	for text, want := range map[string]string{
		"Setting up x\n":                          "stopped before it had finished",
		"Kernel panic - not syncing: no init\n":   "no init",
		"tandem: configured 2\n":                  "stopped before it had finished",
		"dpkg: warning\ntandem: configured 127\n": "dpkg: warning",
	} {
		if err := build("certificates", says(text, nil)); err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "--unpack-only") {
			t.Errorf("%q: %v", text, err)
		}
	}
	if err := build("certificates", says("dpkg: error processing package certificates (--configure):\ntandem: configured 1\n", nil)); err != nil || !strings.Contains(said, "not configured: certificates;") {
		t.Errorf("%v; said %q", err, said)
	}
	if err := build("redis-server", says("", errors.New("not wanted"))); err != nil {
		t.Errorf("without a script to run: %v", err)
	}
}

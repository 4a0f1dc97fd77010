// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// The error for a flag's former name has the present one.
func TestRenamedFlags(t *testing.T) {
	for line, want := range map[string]string{"image import --mend": "use --fix instead", "store --folder=/srv/disks": "use --dir instead"} {
		c, flags, err := newRoot().Find(strings.Fields(line))
		if err != nil {
			t.Fatal(err)
		}
		if err = c.ParseFlags(flags); err == nil || !strings.Contains(flagError(c, err).Error(), want) {
			t.Errorf("%s: %v, want %q", line, err, want)
		}
	}
}

// The package's upgrade script renames --folder in a store's configuration, and changes no path.
func TestUpgradeRenamesFolder(t *testing.T) {
	const options = "OPTIONS=\"FLAG /srv/a--folder\"\nOPTIONS='--state /--folder FLAG=/srv/--folder'\nOPTIONS=\"\\\nFLAG\\\n /srv\"\n"
	dir := t.TempDir()
	config := filepath.Join(dir, "store")
	script, err := os.ReadFile("../../packaging/upgrade.sh")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(config, []byte(strings.ReplaceAll(options, "FLAG", "--folder")), 0o600); err != nil {
		t.Fatal(err)
	}
	moved := strings.NewReplacer("/etc/tandem", dir, "/usr/bin", dir).Replace(string(script))
	if out, err := exec.CommandContext(t.Context(), "sh", "-c", moved).CombinedOutput(); err != nil || len(out) > 0 {
		t.Fatalf("%v: %s", err, out)
	}
	if got, _ := os.ReadFile(config); string(got) != strings.ReplaceAll(options, "FLAG", "--dir") {
		t.Errorf("the configuration is now:\n%s", got)
	}
}

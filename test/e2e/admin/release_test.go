// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package admin

import (
	"os"
	"os/exec"
	"runtime"
	"testing"

	"tandem/internal/base/tier"
)

// installedPlaybooks is where the package tandem-automation has them.
const installedPlaybooks = "/usr/share/tandem-automation"

// With only the files of a release, Ansible finds the role and OpenTofu the provider, and both accept the manual's examples.
// A package is laid over /usr/share in a mount namespace, which has no network either.
func TestRelease(t *testing.T) {
	tier.Trial(t)
	release := tier.Input(t, "TANDEM_RELEASE")
	const overlay = "; mount -t overlay -o lowerdir=usr/share:/usr/share overlay /usr/share; playbooks=" + installedPlaybooks
	for way, install := range map[string]string{
		"deb": `dpkg-deb -x "$RELEASE"/tandem-automation_*_$ARCH.deb .` + overlay,
		"rpm": `bsdtar -xf "$RELEASE"/tandem-automation-*.$(uname -m).rpm` + overlay,
		"archives": `tar -xf "$RELEASE"/tandem-ansible_*.tar.gz; playbooks=ansible
			mkdir .terraform.d; tar -xf "$RELEASE"/terraform-provider-tandem_*_$ARCH.tar.gz -C .terraform.d`,
	} {
		t.Run(way, func(t *testing.T) {
			cmd := exec.CommandContext(t.Context(), "unshare", "--mount", "--net", "sh", "-exc", `(cd "$RELEASE"; sha256sum --check --quiet SHA256SUMS)
				`+install+`
				printf %s "$INVENTORY" >inventory.ini; printf %s "$CONFIGURATION" >main.tf; touch ca.pem
				ansible-playbook -i inventory.ini --syntax-check $playbooks/cluster.yml $playbooks/upgrade.yml
				"$TOFU" init; "$TOFU" validate`)
			cmd.Dir = t.TempDir()
			cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + cmd.Dir, "LC_ALL=C.UTF-8", "RELEASE=" + release, "ARCH=" + runtime.GOARCH,
				"TOFU=" + os.Getenv("TANDEM_TOFU"), "INVENTORY=" + example(t, "[tandem_servers]"), "CONFIGURATION=" + example(t, "required_providers")}
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Errorf("%v: %s", err, out)
			}
		})
	}
}

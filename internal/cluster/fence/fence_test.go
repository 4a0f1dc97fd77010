// SPDX-License-Identifier: Apache-2.0

package fence

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"tandem/client"
)

// Only an agent that says so counts as off, and no error repeats the password.
func TestRun(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	for name, c := range map[string]struct {
		script, failure string
		off             bool
	}{
		"on":      {script: "echo Status: ON"},
		"off":     {script: `grep -qx 'password=" s3cret"' && echo Status: OFF; exit 2`, off: true},
		"usage":   {script: `echo "2027-01-02 10:00:00,123 ERROR: no such $(grep password)" >&2; exit 2`, failure: `(no such password=" …")`},
		"failed":  {script: "echo Status: OFF; exit 1", failure: "exit status 1"},
		"chatty":  {script: "yes | head -c 1000000 >&2; exit 1", failure: "(y)"},
		"warned":  {script: `printf '%s\n' "2027-01-02 10:00:00,123 ERROR: Failed: no login" "" "/usr/sbin/x:5: SyntaxWarning: bad" "  import pipes" >&2; exit 1`, failure: "(no login)"},
		"crashed": {script: `printf '%s\n' "Traceback:" "  raise x" "OSError: no route" "/usr/sbin/x:5: ResourceWarning: open" "  f = open(x)" >&2; exit 1`, failure: "(OSError: no route)"},
		"source":  {script: `printf '%s\n' "/usr/sbin/x:5: DeprecationWarning: old" "  from pipes import quote" >&2; exit 1`, failure: "(exit status 1)"},
		"missing": {failure: "install the package fence-agents"},
	} {
		d := client.FenceDevice{Agent: "fence_test_" + name, Options: map[string]string{"password": " s3cret"}}
		if c.script != "" {
			if err := os.WriteFile(filepath.Join(dir, d.Agent), []byte("#!/bin/sh\n"+c.script), 0o700); err != nil {
				t.Fatal(err)
			}
		}
		if off, err := Run(t.Context(), d, Status); off != c.off || !strings.Contains(fmt.Sprint(err), cmp.Or(c.failure, "<nil>")) {
			t.Errorf("%s: off is %v, and the error %v", name, off, err)
		}
	}
}

// A device can't name another program, add a line to its agent's input, or make silence count as off.
func TestCheck(t *testing.T) {
	for text, valid := range map[string]bool{
		"fence_ipmilan ip=10.0.0.1": true, "fence_redfish systems_uri=/redfish/v1/Systems/1": true, "fence_apc ip=[fd00::1]": true, `fence_apc password=ä "$(x)`: true,
		"/bin/sh ip=x": false, "fence_../x ip=x": false, "fence_apc action=off": false, "fence_apc password_script=x": false, "fence_apc missing_as_off=1": false,
		"fence_ipmilan hexadecimal_kg=0x00fF": true, "fence_ipmilan hexadecimal_kg=00 -H 10.0.0.9": false,
		"fence_apc password=x\naction=off": false, "fence_apc ip=x -oProxyCommand": false, "fence_apc username=-x": false, "fence_apc ip=": false,
	} {
		agent, option, _ := strings.Cut(text, " ")
		name, value, _ := strings.Cut(option, "=")
		if err := Check(client.FenceDevice{Agent: agent, Options: map[string]string{name: value}}); (err == nil) != valid {
			t.Errorf("%q: %v", text, err)
		}
	}
}

// Only a password can change without selecting another machine.
func TestIsSame(t *testing.T) {
	for _, name := range slices.Concat(secretOptions, plainOptions) {
		a, b := client.FenceDevice{Options: map[string]string{name: "1"}}, client.FenceDevice{Options: map[string]string{name: "2"}}
		if got := IsSame(a, b); got != (name == "password" || name == "snmp_priv_passwd") {
			t.Errorf("a device with another %s is the same: %v", name, got)
		}
	}
}

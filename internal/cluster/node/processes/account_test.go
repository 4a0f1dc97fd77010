// SPDX-License-Identifier: Apache-2.0

package processes

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
)

// TestAccount shows what a process that runs as the account of replicas reaches of the
// daemon's folders, and that it reaches nothing else there.
func TestAccount(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("this test starts a process as another user: run it as root")
	}
	dir, err := os.MkdirTemp("", "tandem-account-")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	state, run := filepath.Join(dir, "state"), filepath.Join(dir, "run")
	lh, err := local.NewHost(local.Options{State: state, Run: run, User: "nobody", NeedUser: true})
	if err != nil {
		t.Fatal(err)
	}
	if err := lh.UseAccount(); err == nil || !strings.Contains(err.Error(), dir) {
		t.Fatal("a folder above that nobody may pass: ", err)
	}
	if err := os.Chmod(dir, 0o711); err != nil {
		t.Fatal(err)
	}
	if err := lh.UseAccount(); err != nil {
		t.Fatal(err)
	}
	a, set := lh.Account, &local.Settings{Name: "n", URLs: []string{"https://127.0.0.1:1"}}
	p := &process{VM: "web", dir: lh.Folder("web"), notes: filepath.Join(run, local.NotesDir, "web")}
	for _, err := range []error{set.Share(state), set.Save(state), p.prepare(registry.Secrets{CA: []byte("ca")}), a.Give(p.dir), a.GiveFile(lh.ConsoleFile("web"))} {
		if err != nil {
			t.Fatal(err)
		}
	}
	script := `
		yes() { "$@" >/dev/null 2>&1 || echo "can't $*"; }
		no() { "$@" >/dev/null 2>&1 && echo "can $*"; }
		yes cat $STATE/arbiter/etcd.json; yes touch $STATE/guard/x; yes touch $RUN/vms/web/control.sock
		yes cat $RUN/vms/web/tls/ca.pem; yes dd of=$STATE/console/web.log count=0
		no touch $STATE/arbiter/x; no touch $STATE/x; no touch $STATE/console/x; no touch $RUN/vms/x; no touch $RUN/x
		no ls $STATE; no ls $STATE/console; no ls $RUN/vms; no ls $RUN/notes; no cat $STATE/node.json; no cat $RUN/notes/web/process.json
		test $(id -u) != 0 || echo "is root"; true`
	cmd := exec.Command("/bin/sh", "-c", script)
	cmd.Env = append(os.Environ(), "STATE="+state, "RUN="+run)
	cmd.Dir = "/"
	cmd.SysProcAttr = a.Attributes(nil, vmspec.Parse(client.Spec{}))
	if out, err := cmd.CombinedOutput(); err != nil || len(bytes.TrimSpace(out)) > 0 {
		t.Errorf("%v\n%s", err, out)
	}
}

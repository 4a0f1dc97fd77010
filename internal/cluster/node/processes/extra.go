// SPDX-License-Identifier: Apache-2.0

package processes

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"

	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host"
)

// startExtra starts a process that executes a guest beside its VM, with the limits of a replica. The caller removes
// the limits of the name once it has ended.
func (tb *Table) startExtra(cmd *exec.Cmd, user *local.Account, name string, memory int64, engine string) error {
	group, err := tb.limits.open(name, memory)
	if err != nil {
		tb.local.Log.Warn("cannot limit the memory of a process, so it runs without a limit", "name", name, "err", err)
	}
	defer group.Close()
	cmd.SysProcAttr = user.Attributes(group, vmspec.Spec{Engine: engine})
	if err := cmd.Start(); err != nil {
		tb.limits.remove(name)
		return err
	}
	// If the host runs out of memory, the kernel must choose this process and not a VM.
	if err := os.WriteFile(fmt.Sprintf("/proc/%d/oom_score_adj", cmd.Process.Pid), []byte("1000"), 0); err != nil {
		tb.local.Log.Warn("cannot make a process the first to be killed if memory runs out", "name", name, "err", err)
	}
	return nil
}

// Replay describes the process of a rewind.Job.
type Replay struct {
	Task   string // a rewind.Task as JSON
	Memory uint64 // of the guest, in bytes
	KVM    bool
}

// RunReplay runs such a process.
func (tb *Table) RunReplay(ctx context.Context, cmd *exec.Cmd, t Replay) (err error) {
	memory, engine := int64(t.Memory), ""
	if t.KVM {
		engine = vmspec.EngineKVM
	}
	if free, err := host.MemInfo("MemAvailable"); err == nil && free < memory {
		return api.Failf(http.StatusConflict, "the replay needs %d MiB on %s, which has %d MiB available: ask a host with more free memory", memory>>20, tb.records.Self(), free>>20)
	}
	if cmd.Path, err = tb.local.OwnProgram(); err != nil {
		return err
	}
	cmd.Args = []string{tb.local.Executable, "replica", "rewinder", "--task", t.Task, "--confine", cmp.Or(tb.local.Confine, "auto")}
	name := fmt.Sprintf("replay-%08x", rand.Uint32())
	if err := tb.startExtra(cmd, tb.local.PrivateAccount(), name, memory+checkpointMemory, engine); err != nil { // the extra memory also covers the largest file
		return err
	}
	defer tb.limits.remove(name)
	defer context.AfterFunc(ctx, func() { _ = cmd.Process.Kill() })()
	return cmd.Wait()
}

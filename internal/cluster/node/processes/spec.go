// SPDX-License-Identifier: Apache-2.0

package processes

import (
	"cmp"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/vmspec"
)

// specFile is the file in a replica's directory that holds the VM's settings.
const specFile = "spec.json"

// replicaCommand writes the VM's settings to a file, and returns the command that starts a replica
// with them. Its flags say only where the replica finds things on this host.
func (tb *Table) replicaCommand(p *process, s vmspec.Spec, more []string) (*exec.Cmd, error) {
	text := tb.localSpec(s).Text()
	text.Allow = observe.RulesOf(tb.records.Newest(), p.VM, s)
	text.Network = cmp.Or(text.Network, "none") // a replica's default is user, which a cluster's VM can't have
	if err := local.SaveJSON(p.file(specFile), text); err != nil {
		return nil, err
	}
	program, err := tb.local.OwnProgram()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(program, "replica", p.Role, "--name", p.VM, "--spec", p.file(specFile), "--seed", tb.cache.SeedPath(s),
		"--listen", p.Address, "--owner", p.Token, "--arbiter", "etcd:"+filepath.Join(tb.local.State, local.EtcdFile), "--tls", p.file("tls"),
		"--control", p.file("control.sock"), "--events", p.file("events.jsonl"), "--result", p.file("result.json"),
		"--console", tb.local.ConsoleFile(p.VM), "--snapshots", tb.local.SnapshotsOf(p.VM), "--disk-dir", string(tb.local.DiskDir(p.VM)),
		"--confine", cmp.Or(tb.local.Confine, "auto"), "--rehearse", "--names", tb.local.NamesDir())
	if tb.hasEmbeddedEtcd() {
		cmd.Args = append(cmd.Args, "--etcd-key", string(tb.local.VMKey(p.VM)))
	}
	if !tb.local.NoTestFrames {
		cmd.Args = append(cmd.Args, "--test-frames", tb.records.Self())
	}
	cmd.Args[0] = tb.local.Executable
	discs, err := tb.cache.DiscFlags(s)
	cmd.Args = slices.Concat(cmd.Args, discs, more)
	return cmd, err
}

// localSpec returns s with the paths that its boot files have on this host.
func (tb *Table) localSpec(s vmspec.Spec) vmspec.Spec {
	s = tb.cache.PinnedSpec(s)
	if s.Image != "" && !strings.ContainsRune(s.Image, '/') {
		s.Image = filepath.Join(tb.local.Images, s.Image)
	}
	s.Target = min(s.Target, s.Memory) // it may have been set while the VM still ran with more memory
	return s
}

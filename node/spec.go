// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"tandem/registry"
)

// specFile is the file in a replica's directory that holds the VM's settings.
const specFile = "spec.json"

// replicaCommand writes the VM's settings to a file, and returns the command that starts a replica
// with them. Its flags say only where the replica finds things on this host.
func (n *Node) replicaCommand(p *process, s registry.Spec, more []string) (*exec.Cmd, error) {
	if err := saveJSON(p.file(specFile), n.localSpec(s)); err != nil {
		return nil, err
	}
	program, err := n.ownProgram()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(program, "replica", p.Role, "--name", p.VM, "--spec", p.file(specFile), "--seed", n.seedPath(s),
		"--listen", p.Address, "--owner", p.Token, "--arbiter", "etcd:"+filepath.Join(n.opt.State, etcdFile), "--tls", p.file("tls"),
		"--control", p.file("control.sock"), "--events", p.file("events.jsonl"), "--result", p.file("result.json"),
		"--console", n.consoleFile(p.VM), "--snapshots", n.snapshotsOf(p.VM), "--disk-dir", string(n.diskDir(p.VM)),
		"--confine", cmp.Or(n.opt.Confine, "auto"))
	cmd.Args[0] = n.opt.Executable
	discs, err := n.discFlags(s)
	cmd.Args = slices.Concat(cmd.Args, discs, more)
	return cmd, err
}

// localSpec returns s with the paths that its boot files have on this host.
func (n *Node) localSpec(s registry.Spec) registry.Spec {
	s = n.pinnedSpec(s)
	if s.Image != "" && !strings.ContainsRune(s.Image, '/') {
		s.Image = filepath.Join(n.opt.Images, s.Image)
	}
	s.Network = cmp.Or(s.Network, "none") // a replica's default is user, which a cluster's VM can't have
	s.Target = min(s.Target, s.Memory)    // it may have been set while the VM still ran with more memory
	return s
}

// runningProgram is the program of the process that opens it, even if its file has been replaced.
const runningProgram = "/proc/self/exe"

// ownProgram returns a path that executes this daemon's own program. After an upgrade or a downgrade
// the program file holds another version until the daemon restarts. An older version might not know
// --spec or a setting, and a newer one would boot a machine version that the cluster did not plan for.
func (n *Node) ownProgram() (string, error) {
	running, err := os.Stat(runningProgram)
	if err != nil || n.opt.Executable == "" {
		return n.opt.Executable, nil
	}
	if file, err := os.Stat(n.opt.Executable); err == nil && os.SameFile(file, running) {
		return n.opt.Executable, nil
	}
	// The kernel names a process after the path that was executed, so the link keeps it from being "exe".
	link := filepath.Join(n.opt.Run, "tandem")
	_ = os.Remove(link) // Symlink fails if it is still there
	return link, os.Symlink(runningProgram, link)
}

// SPDX-License-Identifier: Apache-2.0

package processes

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/system"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
)

// keepTime is how long the memory of a copy that has ended waits for the next backup on this host.
const keepTime = 15 * time.Minute

// memoryHolder is a process that only sleeps, with that memory as its standard input. So the memory survives a restart or an
// upgrade of the daemon, and is freed in time even if no daemon comes back.
type memoryHolder struct {
	PID   int    `json:"pid"`
	Start uint64 `json:"start"` // see process.Start
}

// keepMemory hands the memory of a process that has just ended to a holder.
func (tb *Table) keepMemory(p *process) {
	memory := p.remains.memory
	if memory == nil {
		return
	}
	defer memory.Close()
	if p.result.End == control.EndOff {
		return
	}
	var err error
	if p.Holder, err = startHolder(memory); err == nil {
		err = local.SaveJSON(p.note(processFile), p)
	}
	if err != nil {
		tb.local.Log.Info("the next backup on this host gets all its memory from the primary", "vm", p.VM, "err", err)
	}
}

func startHolder(memory *os.File) (memoryHolder, error) {
	if _, err := unix.FcntlInt(memory.Fd(), unix.F_GET_SEALS, 0); err != nil {
		return memoryHolder{}, fmt.Errorf("the copy's descriptor is not one of memory: %w", err)
	}
	if name, _ := os.Readlink(fmt.Sprint("/proc/self/fd/", memory.Fd())); !strings.HasPrefix(name, "/memfd:") { // otherwise open would reopen a file of the copy's choice with the daemon's rights
		return memoryHolder{}, errors.New("the copy's descriptor is that of a file")
	}
	cmd := exec.Command("sleep", fmt.Sprint(keepTime.Seconds()))
	cmd.Stdin, cmd.Dir, cmd.SysProcAttr = memory, "/", &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return memoryHolder{}, err
	}
	h := memoryHolder{PID: cmd.Process.Pid}
	h.Start, _ = (system.Linux{}).StartTime(h.PID)
	_ = os.WriteFile(fmt.Sprintf("/proc/%d/oom_score_adj", h.PID), []byte("1000"), 0) // a host that runs out of memory ends it first
	go func() { _ = cmd.Wait() }()
	return h, nil
}

func (h memoryHolder) exists() bool {
	start, ok := (system.Linux{}).StartTime(h.PID)
	return ok && start == h.Start
}

// open returns the memory, or nil if it is gone.
func (h memoryHolder) open() *os.File {
	if !h.exists() {
		return nil
	}
	memory, _ := os.OpenFile(fmt.Sprintf("/proc/%d/fd/0", h.PID), os.O_RDWR, 0)
	return memory
}

func (h memoryHolder) end() {
	if h.exists() {
		_ = syscall.Kill(h.PID, syscall.SIGKILL)
	}
}

// freeKeptMemory frees the memory that no backup will use, or that this host has promised to other copies.
func (tb *Table) freeKeptMemory(s *registry.Snapshot, free int64) {
	for vm, p := range tb.procs {
		if !p.Holder.exists() {
			continue
		}
		if v, _ := s.VM(vm); !v.Power || !v.FT || p.outlived(s) || s.States[vm].Memory > free {
			p.Holder.end()
			continue
		}
		free -= s.States[vm].Memory
	}
}

// succeed ends what is left of the previous copy of a VM on this host. It returns that copy's memory if the next copy can use it.
func (tb *Table) succeed(next *process) (memory *os.File) {
	last := tb.procs[next.VM]
	if last == nil {
		return nil
	}
	if next.Role == observe.RoleBackup && next.Made.Equal(last.Made) {
		memory = last.Holder.open()
		next.remains.memory = last.Holder.open() // it is kept again if the clone breaks off
	}
	last.Holder.end()
	last.remains.release()
	return memory
}

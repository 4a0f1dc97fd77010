// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"tandem/api"
	"tandem/cluster"
	"tandem/image"
	"tandem/machine"
	"tandem/machine/core"
	"tandem/machine/loader"
	"tandem/registry"
)

// Sizes with which a VM can't start are refused. Sizes that may hurt it need "force", which the
// commands call --yes.

const (
	// tightMemory is the size below which a general-purpose guest begins to thrash or kill programs.
	tightMemory = 128 << 20
	// tinyMemory is the size below which no Linux distribution boots.
	tinyMemory = 16 << 20
)

// unconfirmedText ends the message of a request that is carried out only with "force".
const unconfirmedText = "; this must be confirmed"

func unconfirmed(format string, args ...any) error {
	return api.Failf(http.StatusConflict, format+unconfirmedText, args...)
}

// Unconfirmed reports whether a request was refused only for want of "force", and why that is needed.
func Unconfirmed(err error) (why string, is bool) {
	if err == nil {
		return "", false
	}
	return strings.CutSuffix(err.Error(), unconfirmedText)
}

// checkNewSize refuses a new VM that could not start with its memory or CPUs.
func (n *Node) checkNewSize(s *registry.Snapshot, v registry.VM) error {
	if _, err := n.checkBootFits(v.Spec); err != nil {
		return err
	}
	if hosts, silent := hostsOf(s); silent == "" { // else the VM may be meant for that host
		if err := checkHostsFit(hosts, v.Spec); err != nil {
			return noRoomError{err}
		}
	}
	return nil
}

// checkChangedSize refuses a change of a VM's memory or CPUs, or asks for it to be confirmed.
func (n *Node) checkChangedSize(ctx context.Context, s *registry.Snapshot, v registry.VM, was registry.Spec, force bool) error {
	if v.Spec.Memory > was.Memory || v.Spec.CPUs > was.CPUs {
		if err := checkLarger(s, v, force); err != nil {
			return err
		}
	}
	if v.Spec.Memory >= was.Memory {
		return nil
	}
	checked, err := n.checkBootFits(v.Spec)
	switch {
	case err != nil || force:
		return err
	case !checked && v.Spec.Memory < tinyMemory:
		return unconfirmed("%s is unlikely to boot with %s of memory", v.Name, image.Bytes(v.Spec.Memory))
	}
	return checkStarving(v.Name, v.Spec.Memory, n.memoryInUse(ctx, s, v))
}

func checkLarger(s *registry.Snapshot, v registry.VM, force bool) error {
	hosts, silent := hostsOf(s)
	err := checkHostsFit(hosts, v.Spec)
	switch {
	case err != nil && silent == "":
		return err
	case force:
		return nil
	case err != nil:
		return unconfirmed("no host that is up has room for %s of this size, and %s is down", v.Name, silent)
	case v.FT && len(hosts) > 1 && countFitting(hosts, v.Spec) == 1:
		return unconfirmed("only one host has room for %s of this size, so it would run without a backup", v.Name)
	}
	return nil
}

// hostsOf returns what the hosts that can run VMs offer, and the name of one that is down.
func hostsOf(s *registry.Snapshot) (hosts []registry.Alive, silent string) {
	for _, h := range s.Nodes {
		switch a, up := s.Alive[h.Name]; {
		case h.Witness:
		case up:
			hosts = append(hosts, a)
		default:
			silent = h.Name
		}
	}
	return hosts, silent
}

// countFitting counts the hosts on which a VM would fit if they ran nothing else.
func countFitting(hosts []registry.Alive, spec registry.Spec) (n int) {
	p := cluster.DefaultPolicy()
	for _, h := range hosts {
		if spec.Memory+p.Overhead <= h.Memory && spec.CPUs <= h.CPUs*int(p.CPUFactor) {
			n++
		}
	}
	return n
}

func checkHostsFit(hosts []registry.Alive, spec registry.Spec) error {
	if len(hosts) == 0 || countFitting(hosts, spec) > 0 {
		return nil
	}
	p := cluster.DefaultPolicy()
	largest := slices.MaxFunc(hosts, func(a, b registry.Alive) int { return cmp.Compare(a.Memory, b.Memory) })
	if most := largest.Memory - p.Overhead; spec.Memory > most {
		return refuse("no host has %s of memory for a VM: give at most %dM, or add a larger host", image.Bytes(spec.Memory), max(most, 0)>>20)
	}
	return refuse("no host with enough memory has room for %d CPUs: give at most %d, or add a larger host", spec.CPUs, largest.CPUs*int(p.CPUFactor))
}

// checkBootFits refuses memory that the VM's kernel and initrd do not fit into. checked is false
// if this host can't tell, because it lacks the files or they are damaged.
func (n *Node) checkBootFits(spec registry.Spec) (checked bool, err error) {
	if spec.Image != "" {
		img, err := image.Store{Dir: n.opt.Images}.OpenBoot(spec.Image)
		if err != nil {
			return false, nil
		}
		if spec.Firmware == "" && spec.Kernel == "" {
			spec.Firmware = img.Firmware
		}
		spec.Kernel, spec.Initrd = cmp.Or(spec.Kernel, img.Kernel), cmp.Or(spec.Initrd, img.Initrd)
	}
	firmware, err1 := readBootFile(spec.Firmware)
	kernel, err2 := readBootFile(spec.Kernel)
	initrd, err3 := readBootFile(spec.Initrd)
	load := func(ram uint64) (err error) {
		if firmware != nil {
			_, err = loader.Firmware(ram, firmware, kernel, initrd)
		} else {
			_, _, err = loader.Linux(ram, kernel, initrd)
		}
		return err
	}
	if errors.Join(err1, err2, err3) != nil {
		return false, nil
	}
	tooSmall := load(uint64(spec.Memory))
	switch {
	case tooSmall == nil:
		return true, nil
	case load(machine.MaxRAM) != nil:
		return false, nil
	}
	return true, refuse("the VM could not boot: %w", tooSmall)
}

// readBootFile reads a kernel, an initrd or firmware. No path is no file.
func readBootFile(path string) ([]byte, error) {
	if path == "" {
		return nil, nil
	}
	if st, err := os.Stat(path); err != nil || !st.Mode().IsRegular() || st.Size() > core.MaxBootBytes {
		return nil, fmt.Errorf("%s is not a file that can be booted", path)
	}
	return os.ReadFile(path)
}

// memoryInUse estimates how many bytes a guest uses, caches included; 0 if it is not running.
func (n *Node) memoryInUse(ctx context.Context, s *registry.Snapshot, v registry.VM) int64 {
	has := s.States[v.Name].Memory
	if !v.Power || has == 0 {
		return 0
	}
	clients := map[string]*http.Client{}
	defer closeAll(clients)
	for _, x := range slices.Backward(n.gather(ctx, s, clients, v.Name, time.Now().Add(-time.Minute))) {
		if x.Memory != nil {
			return min(int64(*x.Memory), has)
		}
	}
	return has
}

// checkStarving asks before a guest gets much less memory than it uses. Up to half of what it
// uses is taken to be cache, which it can do without.
func checkStarving(vm string, bytes, inUse int64) error {
	if bytes >= inUse || bytes >= max(inUse/2, tightMemory) {
		return nil
	}
	return unconfirmed("%s uses about %s of memory now, and with %s its programs may freeze or be killed", vm, image.Bytes(inUse), image.Bytes(bytes))
}

// checkTarget asks before a guest is told to give back memory that it probably needs.
func (n *Node) checkTarget(ctx context.Context, s *registry.Snapshot, v registry.VM, q MemoryRequest) error {
	if q.Force || q.Bytes >= cmp.Or(v.Spec.Target, v.Spec.Memory) {
		return nil
	}
	return checkStarving(v.Name, q.Bytes, n.memoryInUse(ctx, s, v))
}

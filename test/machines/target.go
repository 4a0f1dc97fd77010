// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"sync"

	"tandem/internal/services/filedisk"
)

// A shared block device is a file with a model of a SCSI target. The replicas open and reserve it with the product's own code.

// targets has the target of each device, by its path.
var targets sync.Map

func init() {
	filedisk.SimulatedTarget = func(path string) filedisk.Target { return targetAt(path) }
}

func targetAt(path string) *target {
	found, _ := targets.Load(path)
	t, _ := found.(*target)
	return t
}

// target keeps a persistent reservation of the type "write exclusive, registrants only" (SPC-4 §5.13). It knows hosts and not
// processes, and a host's registration outlasts its power. The cluster's lock guards it.
type target struct {
	caller *Machine // whose replica is using its site
	keys   map[*Machine]filedisk.Key
	holder *Machine // nil without a reservation
}

// newDevice returns the address of an empty shared device.
func (c *Cluster) newDevice(vm string) string {
	path := c.ExportFile(vm)
	c.check(errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, make([]byte, diskSize), 0o600)))
	targets.Store(path, &target{keys: map[*Machine]filedisk.Key{}})
	return "block:" + path
}

// Register implements filedisk.Target.
func (t *target) Register(old, key filedisk.Key) (ok bool, _ error) {
	if t.keys[t.caller] != old {
		return false, nil
	}
	if t.keys[t.caller] = key; key == 0 && t.holder == t.caller {
		t.holder = nil
	}
	return true, nil
}

// Reserve implements filedisk.Target.
func (t *target) Reserve(key filedisk.Key) (ok bool, _ error) {
	if t.keys[t.caller] != key || t.holder != nil && t.holder != t.caller {
		return false, nil
	}
	t.holder = t.caller
	return true, nil
}

// Preempt implements filedisk.Target.
func (t *target) Preempt(own, victim filedisk.Key) (ok bool, _ error) {
	if t.keys[t.caller] != own {
		return false, nil
	}
	if t.holder != nil && t.keys[t.holder] == victim {
		t.holder = t.caller
	}
	before := len(t.keys)
	maps.DeleteFunc(t.keys, func(_ *Machine, key filedisk.Key) bool { return key == victim })
	return len(t.keys) < before, nil
}

// isShutOut reports whether a copy has a shared device that would refuse its writes.
func (r *Replica) isShutOut() bool {
	t := targetAt(r.disk())
	return t != nil && t.holder != nil && t.keys[r.Machine] == 0
}

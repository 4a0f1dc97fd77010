// SPDX-License-Identifier: Apache-2.0

package records

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/registry"
)

// editTime is how long Edit waits for a silent etcd. The VM has changed already, so giving up leaves its record wrong.
const editTime = time.Minute

// Edit records that a running VM's disk has moved. It tries again if etcd is silent, or if somebody else has changed the record
// meanwhile. A second call of change must leave the Spec as it is.
func (rc *Records) Edit(ctx context.Context, vm string, change func(*registry.VM)) (registry.VM, error) {
	c, err := rc.Connected()
	if err != nil {
		return registry.VM{}, notSaved(err)
	}
	return edit(ctx, c, vm, editTime, change)
}

// vmStore is what edit needs of etcd.
type vmStore interface {
	Load(context.Context) (*registry.Snapshot, error)
	SaveMovedVM(context.Context, *registry.Snapshot, registry.VM) error
}

func edit(ctx context.Context, store vmStore, vm string, timeout time.Duration, change func(*registry.VM)) (registry.VM, error) {
	wait, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var v registry.VM
	exists := true
	unanswered := false // a write without an answer may have been stored
	err := local.RetryWhile(wait, func(err error) bool { return Silent(err) || errors.Is(err, etcd.ErrChanged) }, func() error {
		s, err := store.Load(ctx)
		if err != nil {
			return err
		}
		if v, exists = s.VM(vm); !exists {
			return nil
		}
		next, differs := changed(v, change)
		if unanswered && !differs {
			return nil
		}
		v = next
		v.NoteRequest(RequestOf(ctx))
		err = store.SaveMovedVM(ctx, s, v)
		unanswered = unanswered || Silent(err)
		return err
	})
	switch {
	case err != nil:
		return registry.VM{}, notSaved(err)
	case !exists:
		return registry.VM{}, api.NotFound("VM", vm)
	}
	return v, nil
}

// changed returns the next revision of a record, and whether its Spec differs.
func changed(v registry.VM, change func(*registry.VM)) (registry.VM, bool) {
	before, _ := json.Marshal(v.Spec) // it was read from JSON
	v.Revision++
	change(&v)
	after, _ := json.Marshal(v.Spec)
	return v, !bytes.Equal(before, after)
}

func notSaved(err error) error {
	return fmt.Errorf("the change could not be saved, and is tried again: %w", err)
}

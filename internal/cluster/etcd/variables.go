// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"bytes"
	"context"

	clientv3 "go.etcd.io/etcd/client/v3"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/machine/event"
)

// UEFI variables are not part of Load, because placement does not need them.
func variablesKey(vm string) string { return root + "variables/" + vm }

func putVariables(vm string, v client.Variables) clientv3.Op {
	if len(v) == 0 {
		return clientv3.OpDelete(variablesKey(vm))
	}
	return clientv3.OpPut(variablesKey(vm), string(v))
}

// Variables returns a VM's UEFI variables.
func (c *Client) Variables(ctx context.Context, vm string) (client.Variables, error) {
	v, _, err := c.value(ctx, variablesKey(vm))
	return v, err
}

// SaveVariables replaces a VM's UEFI variables, and does nothing if a newer epoch has been claimed. The
// transaction compares what was read, so a delayed one cannot overwrite a later save.
func (c *Client) SaveVariables(ctx context.Context, vm string, epoch uint64, v client.Variables) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for {
		claim, err := c.claim(ctx, vm)
		if err != nil || claim.Epoch > epoch {
			return err
		}
		stored, revision, err := c.value(ctx, variablesKey(vm))
		if err != nil || bytes.Equal(stored, v) {
			return err
		}
		when := []clientv3.Cmp{unchanged(claimKey(vm), claim.revision), unchanged(variablesKey(vm), revision)}
		if resp, err := c.transact(ctx, when, []clientv3.Op{putVariables(vm, v)}, nil); err != nil || resp.Succeeded {
			return err
		}
	}
}

// LoadVariables returns the flash with the VM's UEFI variables, or nil if none is stored.
func (a *Arbiter) LoadVariables() ([]byte, error) {
	v, err := a.ask(func(ctx context.Context, c *Client) (v verdict, err error) {
		v.variables, err = c.Variables(ctx, a.vm)
		return v, err
	})
	if err != nil {
		return nil, err
	}
	return v.variables.Flash()
}

// SaveVariables stores the flash, unless a newer epoch has been claimed. A claim would wait for it, so
// a replica uses another Arbiter for this than for its claims.
func (a *Arbiter) SaveVariables(epoch event.Epoch, flash []byte) error {
	packed := registry.PackVariables(flash)
	_, err := a.ask(func(ctx context.Context, c *Client) (verdict, error) {
		return verdict{}, c.SaveVariables(ctx, a.vm, uint64(epoch), packed)
	})
	return err
}

// SPDX-License-Identifier: Apache-2.0

package vms

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
)

const (
	maxSecrets    = 16   // of a VM
	longestSecret = 1024 // bytes
)

// Secrets lists the names of a VM's secrets.
func (ed *Editor) Secrets(ctx context.Context, vm string) ([]string, error) {
	s, v, err := ed.records.CurrentVM(ctx, vm)
	if err != nil {
		return nil, err
	}
	return append([]string{}, slices.Sorted(maps.Keys(s.SecretsOf(v)))...), nil
}

// SetSecret adds or replaces a secret.
func (ed *Editor) SetSecret(ctx context.Context, vm string, q client.SecretRequest) (none struct{}, _ error) {
	if err := vmspec.CheckName(q.Name); err != nil {
		return none, api.Fail(http.StatusBadRequest, fmt.Errorf("the name of a secret: %w", err))
	}
	if q.Value == "" || len(q.Value) > longestSecret || strings.ContainsAny(q.Value, "\x00\r\n") {
		return none, api.Fail(http.StatusBadRequest, fmt.Errorf("give the secret as one line of 1 to %d bytes", longestSecret))
	}
	return none, ed.editSecrets(ctx, vm, "set the secret "+q.Name, func(_ vmspec.Spec, all map[string]registry.CheckSecret) error {
		if old, err := ed.records.OpenSecret(all[q.Name].Value); err != nil || old != q.Value {
			all[q.Name] = registry.CheckSecret{Value: q.Value, ID: rand.Text()}
		}
		if len(all) > maxSecrets {
			return api.Refuse("a VM can have at most %d secrets: remove one with tandem secret delete", maxSecrets)
		}
		return nil
	})
}

// DeleteSecret removes a secret that no check uses.
func (ed *Editor) DeleteSecret(ctx context.Context, vm string, query url.Values) (none struct{}, _ error) {
	name := query.Get("secret")
	return none, ed.editSecrets(ctx, vm, "delete the secret "+name, func(spec vmspec.Spec, all map[string]registry.CheckSecret) error {
		if _, has := all[name]; !has {
			return client.Failure{Code: http.StatusNotFound, Reason: client.NoSuch("secret"), Err: fmt.Errorf("%s has no secret %.40q: tandem secret list %[1]s shows its secrets", vm, name)}
		}
		for _, c := range spec.Checks() {
			if c.Secret == name {
				return api.Refuse("the check %s uses that secret: change the check first, with tandem set %s", c.Name, vm)
			}
		}
		delete(all, name)
		return nil
	})
}

func (ed *Editor) editSecrets(ctx context.Context, vm, request string, edit func(vmspec.Spec, map[string]registry.CheckSecret) error) error {
	c, s, v, err := ed.records.LoadVM(ctx, vm)
	if err != nil {
		return err
	}
	r := registry.CheckSecrets{ByName: maps.Collect(maps.All(s.SecretsOf(v)))}
	if err := edit(v.Spec, r.ByName); err != nil {
		return err
	}
	if err := c.SaveSide(ctx, s, v, &r); err != nil {
		return err
	}
	ed.records.RecordRequest(ctx, c, vm, 0, "%s", request)
	return nil
}

// describeChanges formats changed settings for an event. It leaves out the texts of checks, which may contain passwords,
// because events outlast the checks.
func describeChanges(changes client.Changes) []byte {
	changes = maps.Clone(changes)
	for _, name := range []string{"checks", "check_commands"} {
		if changes[name] != nil {
			changes[name] = json.RawMessage(`"…"`)
		}
	}
	text, _ := json.Marshal(changes) // it was decoded from JSON
	return text
}

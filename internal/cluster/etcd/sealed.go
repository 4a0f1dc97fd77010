// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"tandem/internal/cluster/registry"
)

const trustKey = root + "trust/ca"

// secretHolders has a decoder for each prefix whose records have secrets.
var secretHolders = map[string]func([]byte) (registry.SecretHolder, error){
	"secrets/":        decodeHolder[registry.Secrets],
	"check-secrets/":  decodeHolder[registry.CheckSecrets],
	"fence-devices/":  decodeHolder[registry.FenceDevice],
	"address-agents/": decodeHolder[registry.AddressAgents],
	"archives/":       decodeHolder[registry.Archive],
}

func decodeHolder[T registry.SecretHolder](stored []byte) (registry.SecretHolder, error) {
	var record T
	err := json.Unmarshal(stored, &record)
	return record, err
}

// holderAt decodes a record with secrets. It returns nil for any other record, and for a damaged one.
func holderAt(key string, stored []byte) registry.SecretHolder {
	for prefix, decode := range secretHolders {
		if strings.HasPrefix(key, root+prefix) {
			if record, err := decode(stored); err == nil {
				return record
			}
		}
	}
	return nil
}

// allSecrets reports whether each secret of a record passes a test.
func allSecrets(record registry.SecretHolder, test func(string) bool) bool {
	all := true
	record.MapSecrets(func(secret string) string {
		all = all && (secret == "" || test(secret))
		return secret
	})
	return all
}

// sameTrust keeps a secret from being stored with a key that a rotation has replaced meanwhile.
func sameTrust(s *registry.Snapshot) clientv3.Cmp { return unchanged(trustKey, s.Mods[trustKey]) }

// Reseal encrypts all secrets with the present key. It leaves a secret unchanged if open can't decrypt it, because such a secret
// must not keep a host from being revoked.
func (c *Client) Reseal(ctx context.Context, s *registry.Snapshot, open func(string) (string, error)) error {
	kvs, _, err := c.read(ctx, slices.Sorted(maps.Keys(secretHolders)))
	if err != nil {
		return err
	}
	for _, key := range slices.Sorted(maps.Keys(kvs)) {
		record := holderAt(key, kvs[key].Value)
		if record == nil || allSecrets(record, s.Trust.SealKey.HasSealed) {
			continue
		}
		record, _ = registry.ChangeSecrets(record, open)
		s.Mods[key], s.Stored[key] = kvs[key].ModRevision, kvs[key].Value
		if err := c.replace(ctx, s, nil, key, record); err != nil {
			return err
		}
	}
	return nil
}

// ForgetHistory removes all earlier revisions of the records.
func (c *Client) ForgetHistory(ctx context.Context) error {
	_, revision, err := c.read(ctx, nil)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, roomTime)
	defer cancel()
	if _, err := c.c.Compact(ctx, revision, clientv3.WithCompactPhysical()); err != nil && !errors.Is(err, rpctypes.ErrCompacted) {
		return failed(err)
	}
	return nil
}

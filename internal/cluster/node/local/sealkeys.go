// SPDX-License-Identifier: Apache-2.0

package local

import (
	"errors"
	"fmt"
	"maps"

	"tandem/internal/base/seal"
)

// sealKeysFile is in a server's PKIDir. It keeps the earlier keys too, so that an etcd from a backup can be read.
const sealKeysFile = "secret-keys.json"

// SealKeys returns the keys that open the secrets in the records. A witness has none.
func (lh *Host) SealKeys() (seal.Keys, error) {
	keys := seal.Keys{}
	if err := LoadJSON(lh.PKI(sealKeysFile), &keys); err != nil {
		return nil, fmt.Errorf("%s can't be read (%w): copy that file from another server", lh.PKI(sealKeysFile), err)
	}
	return keys, nil
}

// AddSealKeys stores further keys.
func (lh *Host) AddSealKeys(more seal.Keys) error {
	lh.keysMu.Lock()
	defer lh.keysMu.Unlock()
	keys, err := lh.SealKeys()
	if err != nil || len(more) == 0 {
		return err
	}
	all := maps.Clone(more)
	maps.Copy(all, keys)
	return SaveJSON(lh.PKI(sealKeysFile), all)
}

// ErrSealed says that this machine can't read a secret.
var ErrSealed = errors.New("this machine lacks the key for the cluster's secrets: use a server and not a witness; if this is a server, copy " +
	PKIDir + "/" + sealKeysFile + " from another one")

// OpenSecret decrypts a secret of the records.
func (lh *Host) OpenSecret(text string) (string, error) {
	if !seal.IsSealed(text) {
		return text, nil
	}
	keys, err := lh.SealKeys()
	if err != nil {
		return "", err
	}
	if text, err = keys.Open(text); errors.Is(err, seal.ErrNoKey) {
		return "", ErrSealed
	}
	return text, err
}

// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"maps"

	"tandem/internal/base/seal"
)

// SecretHolder is a record with secrets. They are sealed when the record is saved, and stay sealed in a Snapshot.
type SecretHolder interface {
	// MapSecrets returns a copy of the record, in which f has replaced each secret.
	MapSecrets(f func(string) string) SecretHolder
}

// MapSecrets implements SecretHolder.
func (s Secrets) MapSecrets(f func(string) string) SecretHolder {
	s.Key = []byte(f(string(s.Key)))
	return s
}

// MapSecrets implements SecretHolder. The address of a proxy may contain a password.
func (a Archive) MapSecrets(f func(string) string) SecretHolder {
	a.Key, a.AccessKey, a.SecretKey, a.Proxy = f(a.Key), f(a.AccessKey), f(a.SecretKey), f(a.Proxy)
	return a
}

// MapSecrets implements SecretHolder.
func (r CheckSecrets) MapSecrets(f func(string) string) SecretHolder {
	r.ByName = maps.Clone(r.ByName)
	for name, s := range r.ByName {
		s.Value = f(s.Value)
		r.ByName[name] = s
	}
	return r
}

// ChangeSecrets returns a copy of a record in which change has replaced each secret. Secrets that are empty, or for
// which change fails, stay as they are.
func ChangeSecrets[T SecretHolder](record T, change func(string) (string, error)) (T, error) {
	var failure error
	changed := record.MapSecrets(func(secret string) string {
		if secret == "" {
			return ""
		}
		next, err := change(secret)
		if err != nil {
			failure = err
			return secret
		}
		return next
	})
	return changed.(T), failure
}

// Seal encrypts a secret for the records, unless it is sealed already or the cluster has no key yet.
func (t Trust) Seal(secret string) (string, error) {
	if t.SealKey == "" || seal.IsSealed(secret) {
		return secret, nil
	}
	return t.SealKey.Seal(secret)
}

// SPDX-License-Identifier: Apache-2.0

// Package seal encrypts secrets to a public key, with the standard library's HPKE (RFC 9180: X25519, HKDF-SHA256 and AES-256-GCM).
//
// A sealed secret is a string, so it fits into the field that had the plain one. It consists of a prefix, the public
// key, a colon, and the ciphertext in Base64.
//
// # Why are secrets sealed to a public key that comes with the CA?
//
// A witness can then store a secret without being able to read one. Servers already get the CA's key when they join or
// renew, and a removal already replaces it, so the key needs no protocol of its own. A cluster backup uses the same
// HPKE with the operator's key.
package seal

import (
	"cmp"
	"crypto/ecdh"
	"crypto/hpke"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
)

// prefix begins with a NUL, which no password, key or URL does.
const prefix = "\x00sealed1:"

var (
	kem      = hpke.DHKEM(ecdh.X25519())
	encoding = base64.RawURLEncoding
)

// PublicKey seals secrets. It is in Base64.
type PublicKey string

// Seal encrypts a secret.
func (k PublicKey) Seal(secret string) (string, error) {
	raw, badText := encoding.DecodeString(string(k))
	public, err := kem.NewPublicKey(raw)
	if err = cmp.Or(badText, err); err != nil {
		return "", fmt.Errorf("the public key for secrets is not valid: %w", err)
	}
	ciphertext, err := hpke.Seal(public, hpke.HKDFSHA256(), hpke.AES256GCM(), []byte(prefix), []byte(secret))
	return prefix + string(k) + ":" + encoding.EncodeToString(ciphertext), err
}

// HasSealed reports whether a text was sealed with this key.
func (k PublicKey) HasSealed(text string) bool { return strings.HasPrefix(text, prefix+string(k)+":") }

// IsSealed reports whether a text was sealed with any key.
func IsSealed(text string) bool { return strings.HasPrefix(text, prefix) }

// Keys has private keys under their public ones.
type Keys map[PublicKey][]byte

// Generate adds a new key.
func (ks Keys) Generate() (PublicKey, error) {
	private, err := kem.GenerateKey()
	if err != nil {
		return "", err
	}
	raw, err := private.Bytes()
	if err != nil {
		return "", err
	}
	return ks.Add(raw)
}

// Add adds a private key.
func (ks Keys) Add(raw []byte) (PublicKey, error) {
	private, err := kem.NewPrivateKey(raw)
	if err != nil {
		return "", err
	}
	public := PublicKey(encoding.EncodeToString(private.PublicKey().Bytes()))
	ks[public] = raw
	return public, nil
}

// The errors of Open.
var (
	ErrNoKey   = errors.New("it is encrypted with a key that is not here")
	ErrDamaged = errors.New("the encrypted text or its key is damaged")
)

// Open decrypts a sealed text, and returns any other as it is.
func (ks Keys) Open(text string) (string, error) {
	rest, sealed := strings.CutPrefix(text, prefix)
	if !sealed {
		return text, nil
	}
	public, rest, _ := strings.Cut(rest, ":")
	raw, known := ks[PublicKey(public)]
	if !known {
		return "", ErrNoKey
	}
	private, badKey := kem.NewPrivateKey(raw)
	ciphertext, badText := encoding.DecodeString(rest)
	if badKey != nil || badText != nil {
		return "", ErrDamaged
	}
	secret, err := hpke.Open(private, hpke.HKDFSHA256(), hpke.AES256GCM(), []byte(prefix), ciphertext)
	if err != nil {
		return "", ErrDamaged
	}
	return string(secret), nil
}

// SPDX-License-Identifier: Apache-2.0

package etcd

// KeyPair is the path of a certificate and of its key, without .pem and .key.
type KeyPair string

// Cert is the certificate's file.
func (p KeyPair) Cert() string { return string(p) + ".pem" }

// Key is the key's file.
func (p KeyPair) Key() string { return string(p) + ".key" }

// As is the real Provider, but connects with its own certificate instead of that of a Config.
type As struct {
	Real
	Pair KeyPair
}

// Dial implements Provider.
func (a As) Dial(cfg Config) (*Client, error) {
	cfg.Cert, cfg.Key = a.Pair.Cert(), a.Pair.Key()
	return Dial(cfg)
}

// SPDX-License-Identifier: Apache-2.0

package client

import (
	"time"
)

// Token is what is kept of a token: a hash, by which it is known again, and nothing that
// it could be made from.
type Token struct {
	ID      string    `json:"id"`
	Name    string    `json:"name"` // a human-readable name
	Role    Role      `json:"role" jsonschema:"enum=view,enum=operate,enum=admin"`
	Hash    string    `json:"-"` // SHA-256 of the secret; that has 130 bits, and needs no salt
	Made    time.Time `json:"made"`
	Expires time.Time `json:"expires,omitzero"`
	// NoConsole keeps an operator out of guests.
	NoConsole bool `json:"no_console,omitempty"`
	Scope
}

// SPDX-License-Identifier: Apache-2.0

package control

import (
	"bytes"
	"encoding/json"
)

// Identity is what the channel's ends know each other by: PEM.
type Identity struct {
	CA   []byte `json:"ca"`
	Cert []byte `json:"cert"`
	Key  []byte `json:"key"`
}

// Identify gives the copy other certificates, for the next connection of its channel.
func (c *Client) Identify(i Identity) error {
	b, err := json.Marshal(i)
	if err != nil {
		return err
	}
	return c.ask(&c.http, "identity", nil, bytes.NewReader(b))
}

// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"net/url"
)

// SecretRequest stores a password for a VM's checks. No route returns it.
type SecretRequest struct {
	Name  string `json:"name"`
	Value string `json:"value"` // one line of at most 1024 bytes
}

func secretsPath(vm string) string { return "/vms/" + url.PathEscape(vm) + "/secrets" }

// Secrets lists the names of a VM's secrets.
func (c *Client) Secrets(ctx context.Context, vm string) (names []string, err error) {
	return names, c.call(ctx, "GET", secretsPath(vm), nil, &names)
}

// SetSecret adds or replaces a secret.
func (c *Client) SetSecret(ctx context.Context, vm string, q SecretRequest) error {
	return c.call(ctx, "POST", secretsPath(vm), q, nil)
}

// DeleteSecret removes a secret that no check uses.
func (c *Client) DeleteSecret(ctx context.Context, vm, name string) error {
	return c.call(ctx, "DELETE", secretsPath(vm)+"?secret="+url.QueryEscape(name), nil, nil)
}

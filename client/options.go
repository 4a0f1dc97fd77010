// SPDX-License-Identifier: Apache-2.0

package client

import "context"

// ClusterOptions are the settings of a whole cluster.
type ClusterOptions struct {
	// TieBreaker lets the primaries of two servers continue alone while there is no witness.
	TieBreaker bool `json:"tie_breaker" api:"optional"`
	// MeteredWitness sends the witness less, at the price of slower elections.
	MeteredWitness bool `json:"metered_witness" api:"optional"`
}

// OptionsChange changes those ClusterOptions that are not nil.
type OptionsChange struct {
	TieBreaker     *bool `json:"tie_breaker,omitempty"`
	MeteredWitness *bool `json:"metered_witness,omitempty"`
}

// Options returns the cluster's settings.
func (c *Client) Options(ctx context.Context) (o ClusterOptions, err error) {
	return o, c.call(ctx, "GET", "/cluster/options", nil, &o)
}

// ChangeOptions changes the cluster's settings.
func (c *Client) ChangeOptions(ctx context.Context, q OptionsChange) error {
	return c.call(ctx, "PATCH", "/cluster/options", q, nil)
}

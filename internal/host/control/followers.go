// SPDX-License-Identifier: Apache-2.0

package control

import (
	"net/url"
)

// Follower is a backup or a passive follower, as its primary sees it.
type Follower struct {
	Owner        string  `json:"owner,omitempty"`   // its token
	Address      string  `json:"address,omitempty"` // at which it listens
	State        string  `json:"state"`             // Syncing, Protected, Rejoining or Claiming; of a passive one Syncing or Following
	LagSeconds   float64 `json:"execution_lag_seconds"`
	RoundTrip    float64 `json:"round_trip_seconds"`
	Acknowledged uint64  `json:"acknowledged_entry"`
	Executed     uint64  `json:"executed_entry"`
}

// Laggard is the last backup that a primary has dropped because it held the VM back.
type Laggard struct {
	Owner string `json:"owner"`
	Why   string `json:"why"`
}

// Yield has a protected primary end at once, so that a backup takes over.
func (c *Client) Yield(why string) error { return c.Command(CmdYield, url.Values{"why": {why}}) }

// SwitchTo is Switch with a chosen backup. The other backups follow the new primary.
func (c *Client) SwitchTo(owner string) error { return c.Command(CmdSwitch, url.Values{"to": {owner}}) }

// DetachBackup ends one backup or passive follower, and returns when it is gone.
func (c *Client) DetachBackup(owner string) error {
	return c.Command(CmdDetach, url.Values{"backup": {owner}})
}

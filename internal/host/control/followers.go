// SPDX-License-Identifier: Apache-2.0

package control

import (
	"net/url"

	"tandem/internal/core/replica"
)

// Follower is a backup or a passive follower, as its primary sees it.
type Follower struct {
	Owner        string  `json:"owner,omitempty"`   // its token; copies of older releases don't tell
	Address      string  `json:"address,omitempty"` // at which it listens
	State        string  `json:"state"`             // Syncing, Protected, Rejoining or Claiming; of a passive one Syncing or Following
	LagSeconds   float64 `json:"execution_lag_seconds"`
	RoundTrip    float64 `json:"round_trip_seconds"`
	Acknowledged uint64  `json:"acknowledged_entry"`
	Executed     uint64  `json:"executed_entry"`
}

func followersOf(r *replica.Replica) (backups, passive []Follower) {
	for _, f := range r.Followers() {
		x := Follower{Owner: f.Name, Address: f.Address, State: f.State.String(), LagSeconds: seconds(f.Lag), RoundTrip: seconds(f.Trip),
			Acknowledged: uint64(f.Acked), Executed: uint64(f.Backup.Executed)}
		if f.Passive {
			passive = append(passive, x)
		} else {
			backups = append(backups, x)
		}
	}
	return backups, passive
}

// Laggard is the last backup that a primary has dropped because it held the VM back.
type Laggard struct {
	Owner string `json:"owner"`
	Why   string `json:"why"`
}

func laggardOf(r *replica.Replica) *Laggard {
	if l := r.Laggard(); l.Name != "" {
		return &Laggard{l.Name, string(l.Why)}
	}
	return nil
}

// Yield has a protected primary end at once, so that a backup takes over.
func (c *Client) Yield(why string) error { return c.Command(CmdYield, url.Values{"why": {why}}) }

// naming is a command that may name a follower in a parameter.
func naming(parameter string, do func(*replica.Replica, string) error) func(url.Values) (order, error) {
	return func(q url.Values) (order, error) {
		return func(r *replica.Replica) error { return do(r, q.Get(parameter)) }, nil
	}
}

// SwitchTo is Switch with a chosen backup. The other backups follow the new primary.
func (c *Client) SwitchTo(owner string) error { return c.Command(CmdSwitch, url.Values{"to": {owner}}) }

// DetachBackup ends one backup or passive follower, and returns when it is gone.
func (c *Client) DetachBackup(owner string) error {
	return c.Command(CmdDetach, url.Values{"backup": {owner}})
}

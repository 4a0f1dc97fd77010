// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"context"
	"errors"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// dialOnly gives connections that know their endpoint, and reach nothing.
type dialOnly struct{ Real }

func (dialOnly) Dial(cfg Config) (*Client, error) { return &Client{cfg: cfg}, nil }

// A member that restarts fails at first. It is asked again, although the question to a dead member is still open.
func TestAskAgainAfterFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "etcd.json")
		if err := WriteFile(path, []byte(encode(Config{Cluster: "c", Node: "a", Endpoints: []string{"http://dead", "http://restarts"}})), 0o600); err != nil {
			t.Fatal(err)
		}
		a, err := OpenArbiter(path, "vm")
		if err != nil {
			t.Fatal(err)
		}
		a.Via = dialOnly{}
		var restarted atomic.Bool
		v, err := a.ask(func(ctx context.Context, c *Client) (verdict, error) {
			switch {
			case c.cfg.Endpoints[0] == "http://dead":
				<-ctx.Done()
				return verdict{}, ctx.Err()
			case !restarted.Swap(true):
				return verdict{}, errors.New("the server has stopped")
			}
			return verdict{won: true}, nil
		})
		if !v.won {
			t.Error(err)
		}
	})
}

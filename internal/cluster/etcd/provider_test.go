// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// StandIn returns the provider of package etcdtest, which imports this package.
var StandIn func(*testing.T) Provider

func onBoth(t *testing.T, test func(*testing.T, Provider)) {
	t.Run("real", func(t *testing.T) { test(t, Real{}) })
	t.Run("stand-in", func(t *testing.T) { test(t, StandIn(t)) })
}

func (p *place) provider() Provider { return cmp.Or[Provider](p.via, Real{}) }

// The stand-in answers random transactions as the real etcd does.
func TestStandInAgrees(t *testing.T) {
	original, standIn := found(t, serve(t)), found(t, serveVia(t, StandIn(t)))
	random := rand.New(rand.NewPCG(1, 2))
	key := func() string { return fmt.Sprint("k", random.IntN(30)) }
	for round := range 1000 {
		target := []func(string) clientv3.Cmp{clientv3.ModRevision, clientv3.CreateRevision}[random.IntN(2)]
		when := clientv3.Compare(target(key()), []string{"<", "=", ">"}[random.IntN(3)], random.IntN(2)*random.IntN(round+1))
		if random.IntN(3) == 0 {
			when = when.WithPrefix()
		}
		write := []clientv3.Op{clientv3.OpPut(key(), key()), clientv3.OpPut(key(), ""), clientv3.OpDelete(key()), clientv3.OpDelete(key(), clientv3.WithPrefix())}[random.IntN(4)]
		reads := []clientv3.Op{clientv3.OpGet(key()), clientv3.OpGet(key(), clientv3.WithRange(key())),
			clientv3.OpGet("k", clientv3.WithPrefix(), clientv3.WithLimit(3)), clientv3.OpGet("k", clientv3.WithPrefix(), clientv3.WithCountOnly())}
		answer := func(c *Client) string {
			r, err := c.c.Txn(t.Context()).If(when).Then(append([]clientv3.Op{write}, reads...)...).Else(reads...).Commit()
			if err != nil {
				t.Fatal(err)
			}
			text := fmt.Sprintln(r.Succeeded, r.Header.Revision)
			for _, op := range r.Responses {
				text += fmt.Sprintln(op.GetResponseRange().GetCount())
				for _, kv := range op.GetResponseRange().GetKvs() {
					text += fmt.Sprintln(string(kv.Key), string(kv.Value), kv.CreateRevision, kv.ModRevision)
				}
			}
			return text
		}
		if got, want := answer(standIn), answer(original); got != want {
			t.Fatalf("round %d:\n%swant\n%s", round, got, want)
		}
	}
}

// A member that continues alone lacks what the others wrote while it was off, and they stop when they meet it.
func TestAlone(t *testing.T) {
	onBoth(t, func(t *testing.T, via Provider) {
		members, _ := trio(t, via)
		last := members[0]
		found(t, last)
		mustWin(t, last.arbiter(t, "n1", "vm"), 1, "x")
		last.srv.Close()
		mustWin(t, members[1].arbiter(t, "n2", "vm"), 2, "y")
		members[1].srv.Close()
		members[2].srv.Close()
		last.cfg.Alone = true
		last.start(t)
		defer last.srv.Close()
		mustWin(t, last.arbiter(t, "n1", "vm"), 2, "x")
		if _, err := via.Serve(t.Context(), members[1].cfg); !errors.Is(err, ErrOut) {
			t.Error("a member that was left behind:", err)
		}
	})
}

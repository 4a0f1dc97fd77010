// SPDX-License-Identifier: Apache-2.0

package bisect

import (
	"cmp"
	"errors"
	"net/netip"
	"time"

	"tandem/internal/host/agent"
	"tandem/internal/host/isolated"
)

// Reach says how the ports and the agent of a copy are reached.
type Reach struct {
	Address, From netip.Addr    // optional: see isolated.Target
	Wait          time.Duration // for a guest that is booting

	lastAddress netip.Addr // for a moment before which the guest was silent
}

const retryEvery = 200 * time.Millisecond

// Target returns a port of a copy.
func (r *Reach) Target(c *isolated.Copy, port uint16) (isolated.Target, error) {
	if r.lastAddress = cmp.Or(r.Address, c.Address, r.lastAddress); !r.lastAddress.IsValid() {
		return isolated.Target{}, errors.New("the guest's IPv4 address is not known: give it with --address")
	}
	return isolated.Target{To: netip.AddrPortFrom(r.lastAddress, port), From: r.From}, nil
}

// AwaitPort reports whether the guest accepts a connection in time.
func (r *Reach) AwaitPort(c *isolated.Copy, t isolated.Target) bool {
	return r.await(c, func() bool {
		conn, err := c.Dial(t)
		if err == nil {
			_ = conn.Close()
		}
		return err == nil
	})
}

// Exec runs a command in the guest, once its agent answers.
func (r *Reach) Exec(c *isolated.Copy, command string) (exit agent.Exit, err error) {
	r.await(c, func() bool { exit, err = c.Exec(command); return !errors.Is(err, agent.ErrAbsent) })
	return exit, err
}

// await repeats an attempt for a guest that may be booting.
func (r *Reach) await(c *isolated.Copy, attempt func() bool) bool {
	for began := time.Now(); !attempt(); time.Sleep(retryEvery) {
		if on, _ := c.Running(); !on || time.Since(began) >= r.Wait {
			return false
		}
	}
	return true
}

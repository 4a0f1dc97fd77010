// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
)

// The daemon only stores an order, such as that to start a VM. The commands wait here until it has been carried out.

const noWaitHelp = "return as soon as the order is stored"

const (
	stuckTime = 45 * time.Second // for an order that no host is working on
	noteTime  = 2 * time.Second  // after which the command says why it waits
)

// order is what a command waits for.
type order struct {
	goal       string        // completes "waiting for"
	stuckAfter time.Duration // how long nobody may work on it
	look       func(context.Context) (orderState, error)
}

type orderState struct {
	done, underWay bool
	why            string // it is not done, in whole sentences
}

// await returns when the order has been carried out. It fails with the cause if the order is stuck, or if ctx ends.
func (o order) await(ctx context.Context, w io.Writer) error {
	progress, answered := time.Now(), time.Now()
	for told, why := false, "the daemon has not answered."; ; time.Sleep(pollEvery) {
		s, err := o.look(ctx)
		switch {
		case err == nil && s.done, client.Missing(err):
			return err
		case ctx.Err() != nil:
		case err != nil: // The daemon restarts, or etcd elects a leader.
			progress, why = time.Now(), err.Error()+"."
		case s.underWay:
			progress = time.Now()
			fallthrough
		default:
			answered, why = time.Now(), s.why
		}
		switch stuck := time.Since(progress); {
		case ctx.Err() != nil || stuck > o.stuckAfter || time.Since(answered) > restartTimeout:
			return fmt.Errorf("stopped waiting for %s: %s The order is stored, and is carried out as soon as possible; --no-wait does not wait for that", o.goal, why)
		case stuck > noteTime && !told:
			told = true
			fmt.Fprintf(w, "waiting for %s: %s\n", o.goal, why)
		}
	}
}

// isBeingMade reports whether a copy is on its way to running.
func isBeingMade(c *client.CopyInfo) bool {
	return c != nil && slices.Contains([]string{cluster.Starting.String(), cluster.Cloning.String(), cluster.Syncing.String()}, c.State)
}

// attempts remembers each VM's count of failures, so that copies that fail again and again are not taken for progress.
type attempts map[string]int

// advances reports whether a VM is getting a copy, and none has failed since the first call.
func (a attempts) advances(v client.VMInfo) bool {
	if before, known := a[v.Name]; !known || v.Failures < before {
		a[v.Name] = v.Failures
	}
	return v.Failures == a[v.Name] && slices.ContainsFunc(v.Copies(), isBeingMade)
}

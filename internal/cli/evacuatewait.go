// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"tandem/client"
)

// addressTime is how long a routed address may take to follow its VM.
const addressTime = 2 * time.Minute

// awaitEvacuation waits until all has left a host that can leave it. It gives up after stuckAfter without progress, and in any case after most, unless that is 0.
func awaitEvacuation(ctx context.Context, stderr io.Writer, daemon *client.Client, host string, stuckAfter, most time.Duration) error {
	if most > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, most)
		defer cancel()
	}
	e := evacuation{daemon: daemon, host: host, tried: attempts{}, lines: taskLines{w: stderr}}
	if err := (order{goal: "the evacuation of " + host, stuckAfter: cmp.Or(most, stuckAfter), look: e.look}).await(ctx, stderr); err != nil {
		return err
	}
	if e.cancelled {
		return fmt.Errorf("%s was put back into service: run this command again to evacuate it", host)
	}
	return nil
}

// evacuation is what a command has seen of one.
type evacuation struct {
	daemon *client.Client
	host   string
	tried  attempts
	lines  taskLines

	left      int       // copies, addresses, disks and snapshots
	changed   time.Time // when that number last changed
	cancelled bool
}

func (e *evacuation) look(ctx context.Context) (orderState, error) {
	running, data, err := copiesOn(ctx, e.daemon, e.host)
	vms, vmsErr := e.daemon.VMs(ctx)
	hosts, hostsErr := e.daemon.Nodes(ctx)
	info, infoErr := e.daemon.Info(ctx)
	if err := cmp.Or(err, vmsErr, hostsErr, infoErr); err != nil {
		return orderState{}, err
	}
	e.cancelled = slices.ContainsFunc(hosts, func(h client.NodeInfo) bool { return h.Name == e.host && h.Evacuation == "" })
	left := slices.Concat(running, slices.DeleteFunc(data, func(c copied) bool { return c.Detail != "" })) // such data stays for good
	if len(left) == 0 || e.cancelled {
		return orderState{done: true}, nil
	}
	s := orderState{underWay: len(left) != e.left}
	if s.underWay {
		e.left, e.changed = len(left), time.Now()
	}
	s.underWay = s.underWay || slices.ContainsFunc(vms, e.tried.advances) || slices.ContainsFunc(info.Tasks, copiesData) ||
		!slices.ContainsFunc(running, isReplica) && len(running) > 0 && time.Since(e.changed) < addressTime
	s.why = client.Joined(fmt.Sprintf("the %s of %s is still there", left[0].Role, left[0].VM), left[0].Detail) + "."
	e.lines.report(client.Task{Doing: fmt.Sprintf("evacuating: %d left on %s", len(left), e.host)}, time.Now())
	return s, nil
}

func copiesData(t client.Task) bool {
	return t.Kind == client.TaskDiskCopy || t.Kind == client.TaskSnapshotCopy
}

// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"tandem/etcd"
	"tandem/host/snapshot"
	"tandem/registry"
)

// Every snapshot gets a copy on a second host. A host that finds itself the only one with a
// snapshot asks the others in turn to fetch it, until one has done so.

const (
	scanEvery  = time.Second      // a host checks for new snapshots and for hosts that came or went
	retryEvery = 15 * time.Second // it compares with the other hosts although nothing has changed

	// rebootTime is how long the copies on a silent host still count. Without it each reboot in a
	// larger cluster would cause third copies.
	rebootTime = 5 * time.Minute
)

// copier makes the second copies of this host's snapshots.
type copier struct {
	*Node
	theirs map[string]registry.Inventory // by host
	heard  map[string]time.Time          // when each host last sent its inventory
	seen   string                        // the snapshots and hosts of the last comparison
	due    time.Time                     // of the next comparison
}

// tendSnapshots starts the goroutines that copy and remove snapshots, and evacuate disks, until ctx
// ends. It is called before the daemon serves anybody.
func (n *Node) tendSnapshots(ctx context.Context) {
	n.clearStaging()
	c := &copier{Node: n, theirs: map[string]registry.Inventory{}, heard: map[string]time.Time{}}
	n.wg.Go(func() { n.repeat(ctx, readMarksEvery, n.sweepSnapshots) })
	n.wg.Go(func() { n.repeat(ctx, scanEvery, c.scan) })
	e := &evacuator{Node: n, failed: map[string]failedCopy{}}
	n.wg.Go(func() { n.repeat(ctx, scanEvery, e.scan) })
}

// repeat does work on snapshots at intervals, while this host is in a cluster and is no witness.
func (n *Node) repeat(ctx context.Context, interval time.Duration, work func(context.Context) error) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(interval):
		}
		n.mu.Lock()
		ready := n.snap != nil && n.trouble == nil && n.set != nil && !n.set.Witness
		n.mu.Unlock()
		if !ready {
			continue
		}
		if err := work(ctx); err != nil {
			n.opt.Log.Debug("work on snapshots is postponed", "err", err)
		}
	}
}

func (n *Node) getInventory(*http.Request) (any, error) { return n.inventory() }

func (n *Node) inventory() (registry.Inventory, error) {
	dirs, err := os.ReadDir(filepath.Join(n.opt.State, snapshotsDir))
	all := registry.Inventory{}
	for _, dir := range dirs {
		if vm := dir.Name(); etcd.ValidName(vm) {
			if names := snapshot.Names(n.snapshotsOf(vm)); len(names) > 0 {
				all[vm] = names
			}
		}
	}
	return all, err
}

// reportInventory records this host's snapshots in etcd if they have changed, so that the other
// hosts know them while this one is down. The next scan repeats a report that fails.
func (n *Node) reportInventory(ctx context.Context) {
	n.snaps.reporting.Lock()
	defer n.snaps.reporting.Unlock()
	c, lost := n.connected()
	ours, err := n.inventory()
	if lost != nil || err != nil || n.set.Witness {
		return
	}
	now := fmt.Sprint(n.newest().Identity, ours) // an etcd that was wiped or restored has another identity
	if now != n.snaps.reported && c.SaveInventory(ctx, n.set.Name, ours) == nil {
		n.snaps.reported = now
	}
}

// scan copies the snapshots that too few other hosts have, the newest first.
func (c *copier) scan(ctx context.Context) error {
	c.reportInventory(ctx)
	ours, err := c.inventory()
	if err != nil || len(ours) == 0 {
		return err
	}
	now := fmt.Sprint(ours, c.peerStates(c.newest()))
	if now == c.seen && time.Now().Before(c.due) {
		return nil
	}
	marks, err := c.readMarks(ctx, "")
	if err != nil {
		return err
	}
	peers, reasons := c.askInventories(ctx, marks.view)
	var alone []snapshotID
	for vm, names := range ours {
		for _, name := range names {
			id := snapshotID{vm, name}
			if deleted, temporary := marks.of(vm, name); !deleted && !temporary && c.lacksCopy(marks.view, id) {
				alone = append(alone, id)
			}
			c.recordDefinition(marks.view, id)
		}
	}
	c.snaps.keepTroubles(alone)
	slices.SortFunc(alone, func(a, b snapshotID) int { return strings.Compare(b.name, a.name) })
	for _, id := range alone {
		c.copyOut(ctx, marks, id, peers, reasons)
	}
	c.seen, c.due = now, time.Now().Add(retryEvery)
	// A daemon that has just started may not listen yet, and an evacuation may need one more copy.
	if len(peers) < len(c.peersUp(marks.view)) || len(alone) > 0 && evacuated(marks.view, c.set.Name) {
		c.due = time.Now().Add(retryEvery / 5)
	}
	return nil
}

// peerStates returns a text that changes when another host starts, stops, leaves or is declared
// dead, and when any host is evacuated.
func (c *copier) peerStates(s *registry.Snapshot) (text string) {
	for _, peer := range c.snapshotPeers(s) {
		text += fmt.Sprintln(peer.Name, s.Alive[peer.Name].Boot, peer.Dead, peer.Evacuation)
	}
	return text + fmt.Sprint(evacuated(s, c.set.Name))
}

// askInventories returns the hosts that can take copies, and why the others cannot.
func (c *copier) askInventories(ctx context.Context, s *registry.Snapshot) (peers []registry.Node, reasons []string) {
	answers := askEach[registry.Inventory](ctx, c.Node, s, "snapshots")
	for _, a := range answers {
		switch {
		case a.err == nil:
			c.theirs[a.peer.Name], c.heard[a.peer.Name] = a.value, time.Now()
			peers = append(peers, a.peer)
		case Missing(a.err):
			reasons = append(reasons, a.peer.Name+" needs a newer tandem")
		default:
			reasons = append(reasons, a.peer.Name+" does not answer")
		}
	}
	if len(answers) == 0 {
		reasons = []string{"the cluster has no second host"}
	}
	for host := range c.theirs {
		if h, member := s.Node(host); !member || h.Dead != "" || time.Since(c.heard[host]) > rebootTime {
			delete(c.theirs, host)
		}
	}
	return peers, reasons
}

// lacksCopy reports whether another host should fetch a snapshot. A host that is being evacuated
// counts neither its own copy nor those of other such hosts.
func (c *copier) lacksCopy(s *registry.Snapshot, id snapshotID) bool {
	leaving, copies, want := evacuated(s, c.set.Name), 0, 1
	if leaving && len(staying(s, c.peersUp(s))) > 1 {
		want = 2
	}
	for host, has := range c.theirs {
		if has.Has(id.vm, id.name) && (!leaving || !evacuated(s, host)) {
			copies++
		}
	}
	return copies < want
}

// copyOut has one of the peers fetch a snapshot, or records why none did.
func (c *copier) copyOut(ctx context.Context, marks snapshotMarks, id snapshotID, peers []registry.Node, reasons []string) {
	reasons = slices.Clone(reasons)
	for _, peer := range bestForCopy(marks.view, id.vm, c.set.Name, peers) {
		if c.theirs[peer.Name].Has(id.vm, id.name) {
			continue
		}
		err := c.askToFetch(ctx, peer, id)
		if err == nil || Missing(err) || errors.Is(err, context.Canceled) { // copied, or deleted meanwhile
			c.snaps.setTrouble(id, "")
			return
		}
		reasons = append(reasons, fmt.Sprintf("%s: %v", peer.Name, err))
	}
	why := strings.Join(reasons, "; ")
	only := !slices.ContainsFunc(peers, func(h registry.Node) bool { return c.theirs[h.Name].Has(id.vm, id.name) })
	if first := c.snaps.setTrouble(id, why); first && only && len(peers) > 0 { // A host that is down is reported elsewhere.
		c.recordEvent(ctx, marks.client, id.vm, registry.Event{Kind: "trouble", Cause: causeSnapshotFailed,
			Text: fmt.Sprintf("the snapshot %s is only on %s, as it could not be copied: %s", id.name, c.set.Name, why)})
	}
}

// awaitCopy waits until a snapshot has a second copy, or none is being made.
func (n *Node) awaitCopy(ctx context.Context, vm, name string) {
	for copying := time.Now(); time.Since(copying) < retryEvery && ctx.Err() == nil; time.Sleep(tick) {
		at, err := n.findSnapshot(ctx, vm, name)
		if Missing(err) || len(at.Hosts) > 1 || at.CopyError != "" {
			return
		}
		if at.CopyingTo != "" {
			copying = time.Now()
		}
	}
}

// bestForCopy sorts hosts: those that take new work come first, then those in another failure
// domain, then those that run the VM, which will need the snapshot for a restore.
func bestForCopy(s *registry.Snapshot, vm, from string, peers []registry.Node) []registry.Node {
	self, _ := s.Node(from)
	cost := func(h registry.Node) (sum int) {
		for _, bad := range []bool{h.Cordoned || h.Evacuation != "", h.Domain != "" && h.Domain == self.Domain, !s.Copies[vm][h.Name].Alive} {
			sum *= 2
			if bad {
				sum++
			}
		}
		return sum
	}
	return slices.SortedStableFunc(slices.Values(peers), func(a, b registry.Node) int { return cmp.Compare(cost(a), cost(b)) })
}

// SPDX-License-Identifier: Apache-2.0

package snapshots

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/snapshot"
)

// Every snapshot gets a copy on a second host. A host that finds itself the only one with a
// snapshot asks the others in turn to fetch it, until one has done so.

const (
	ScanEvery  = time.Second      // how often a host checks for new snapshots, and for hosts that came or went
	RetryEvery = 15 * time.Second // how often it compares its snapshots with the other hosts' if nothing has changed

	// rebootTime is how long the copies on a silent host still count. Without it each reboot in a
	// larger cluster would cause third copies.
	rebootTime = 5 * time.Minute
)

// copier makes the second copies of this host's snapshots.
type copier struct {
	*Transfer
	theirs map[string]registry.Inventory // by host
	heard  map[string]time.Time          // when each host last sent its inventory
	seen   string                        // the snapshots and hosts of the last comparison
	due    time.Time                     // of the next comparison
}

// NewCopier returns the function that makes the second copies. One goroutine calls it again and again.
func (tf *Transfer) NewCopier() func(context.Context) error {
	return (&copier{Transfer: tf, theirs: map[string]registry.Inventory{}, heard: map[string]time.Time{}}).scan
}

// InventoryForPeer answers another host's request for this host's snapshots.
func (ct *Catalog) InventoryForPeer(context.Context) (registry.Inventory, error) {
	return ct.Inventory()
}

// Inventory lists this host's complete snapshots, by VM.
func (ct *Catalog) Inventory() (registry.Inventory, error) {
	dirs, err := os.ReadDir(filepath.Join(ct.local.State, local.SnapshotsDir))
	all := registry.Inventory{}
	for _, dir := range dirs {
		if vm := dir.Name(); etcd.ValidName(vm) {
			if names := snapshot.Names(ct.local.SnapshotsOf(vm)); len(names) > 0 {
				all[vm] = names
			}
		}
	}
	return all, err
}

// reportInventory records this host's snapshots in etcd if they have changed, so that the other
// hosts know them while this one is down. The next scan repeats a report that fails.
func (ct *Catalog) reportInventory(ctx context.Context) {
	ct.snaps.reporting.Lock()
	defer ct.snaps.reporting.Unlock()
	c, lost := ct.records.Connected()
	ours, err := ct.Inventory()
	if lost != nil || err != nil || ct.records.Settings().Witness {
		return
	}
	now := fmt.Sprint(ct.records.Newest().Identity, ours) // an etcd that was wiped or restored has another identity
	if now != ct.snaps.reported && c.SaveInventory(ctx, ct.records.Self(), ours) == nil {
		ct.snaps.reported = now
	}
}

// scan copies the snapshots that too few other hosts have, the newest first.
func (c *copier) scan(ctx context.Context) error {
	c.catalog.reportInventory(ctx)
	ours, err := c.catalog.Inventory()
	if err != nil || len(ours) == 0 {
		return err
	}
	now := fmt.Sprint(ours, c.peerStates(c.records.Newest()))
	if now == c.seen && time.Now().Before(c.due) {
		return nil
	}
	marks, err := c.catalog.ReadMarks(ctx, "")
	if err != nil {
		return err
	}
	peers, reasons := c.askInventories(ctx, marks.View)
	var alone []snapshotID
	for vm, names := range ours {
		_, withheld := marks.View.TaskOf(vm, client.TaskRewind) // A rewind makes a snapshot that it soon deletes.
		for _, name := range names {
			id := snapshotID{vm, name}
			deleted, temporary := marks.Of(vm, name)
			lasting := !deleted && !temporary && !withheld
			if lasting && c.lacksCopy(marks.View, id) {
				alone = append(alone, id)
			}
			c.catalog.recordDefinition(marks.View, id)
		}
	}
	c.catalog.snaps.keepTroubles(alone)
	slices.SortFunc(alone, func(a, b snapshotID) int { return strings.Compare(b.name, a.name) })
	for _, id := range alone {
		c.copyOut(ctx, marks, id, peers, reasons)
	}
	c.seen, c.due = now, time.Now().Add(RetryEvery)
	// A daemon that has just started may not listen yet, and an evacuation may need one more copy.
	if len(peers) < len(c.records.PeersUp(marks.View)) || len(alone) > 0 && observe.Evacuated(marks.View, c.records.Self()) {
		c.due = time.Now().Add(RetryEvery / 5)
	}
	return nil
}

// peerStates returns a text that changes when another host starts, stops, leaves or is declared
// dead, and when any host is evacuated.
func (c *copier) peerStates(s *registry.Snapshot) (text string) {
	for _, peer := range c.records.SnapshotPeers(s) {
		text += fmt.Sprintln(peer.Name, s.Alive[peer.Name].Boot, peer.Dead, peer.Evacuation)
	}
	return text + fmt.Sprint(observe.Evacuated(s, c.records.Self()))
}

// askInventories returns the hosts that can take copies, and why the others cannot.
func (c *copier) askInventories(ctx context.Context, s *registry.Snapshot) (takers []client.Node, reasons []string) {
	answers := peers.AskEach[registry.Inventory](ctx, c.peers, s, "snapshots")
	for _, a := range answers {
		switch {
		case a.Err == nil:
			c.theirs[a.Peer.Name], c.heard[a.Peer.Name] = a.Value, time.Now()
			takers = append(takers, a.Peer)
		default:
			reasons = append(reasons, a.Peer.Name+" does not answer")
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
	return takers, reasons
}

// lacksCopy reports whether another host should fetch a snapshot. A host that is being evacuated
// counts neither its own copy nor those of other such hosts.
func (c *copier) lacksCopy(s *registry.Snapshot, id snapshotID) bool {
	leaving, copies, want := observe.Evacuated(s, c.records.Self()), 0, 1
	if leaving && len(observe.Staying(s, c.records.PeersUp(s))) > 1 {
		want = 2
	}
	for host, has := range c.theirs {
		if has.Has(id.vm, id.name) && (!leaving || !observe.Evacuated(s, host)) {
			copies++
		}
	}
	return copies < want
}

// copyOut has one of the peers fetch a snapshot, or records why none did.
func (c *copier) copyOut(ctx context.Context, marks SnapshotMarks, id snapshotID, peers []client.Node, reasons []string) {
	reasons = slices.Clone(reasons)
	for _, peer := range BestForCopy(marks.View, id.vm, c.records.Self(), peers) {
		if c.theirs[peer.Name].Has(id.vm, id.name) {
			continue
		}
		err := c.AskToFetch(ctx, peer, id.vm, id.name)
		if err == nil || client.Missing(err) || errors.Is(err, context.Canceled) { // copied, or deleted meanwhile
			c.catalog.snaps.setTrouble(id, "")
			return
		}
		reasons = append(reasons, fmt.Sprintf("%s: %v", peer.Name, err))
	}
	why := strings.Join(reasons, "; ")
	only := !slices.ContainsFunc(peers, func(h client.Node) bool { return c.theirs[h.Name].Has(id.vm, id.name) })
	if first := c.catalog.snaps.setTrouble(id, why); first && only && len(peers) > 0 { // A host that is down is reported elsewhere.
		c.records.RecordEvent(ctx, marks.Client, id.vm, client.Event{Kind: "trouble", Cause: records.CauseSnapshotFailed,
			Text: fmt.Sprintf("the snapshot %s is only on %s, as it could not be copied: %s", id.name, c.records.Self(), why)})
	}
}

// awaitCopy waits until a snapshot has a second copy, or none is being made.
func (ct *Catalog) awaitCopy(ctx context.Context, vm, name string) {
	for copying := time.Now(); time.Since(copying) < RetryEvery && ctx.Err() == nil; time.Sleep(local.Tick) {
		at, err := ct.FindSnapshot(ctx, vm, name)
		if client.Missing(err) || len(at.Hosts) > 1 || at.CopyError != "" {
			return
		}
		if at.CopyingTo != "" {
			copying = time.Now()
		}
	}
}

// BestForCopy sorts hosts: those that take new work come first, then those in another failure
// domain, then those that run the VM, which will need the snapshot for a restore.
func BestForCopy(s *registry.Snapshot, vm, from string, peers []client.Node) []client.Node {
	self, _ := s.Node(from)
	cost := func(h client.Node) (sum int) {
		for _, bad := range []bool{h.Cordoned || h.Evacuation != "", h.Domain != "" && h.Domain == self.Domain, !s.Copies[vm][h.Name].Alive} {
			sum *= 2
			if bad {
				sum++
			}
		}
		return sum
	}
	return slices.SortedStableFunc(slices.Values(peers), func(a, b client.Node) int { return cmp.Compare(cost(a), cost(b)) })
}

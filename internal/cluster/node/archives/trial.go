// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/core/history"
	"tandem/internal/host"
	"tandem/internal/host/isolated"
	"tandem/internal/host/rewind"
	"tandem/internal/services/archive"
)

// maxTrial bounds the VMs that run together. They count as one replay, so no group waits for a turn that it holds itself.
const maxTrial = 32

// trial is some VMs at one moment, whose copies reach only each other (package isolated).
type trial []*trialVM

type trialVM struct {
	archive.Member
	source source
}

// opener opens the history of a VM.
type opener func(ctx context.Context, vm string, in client.Moment) (source, error)

func (rw *Rewinder) opener(s *registry.Snapshot) opener {
	s = unsealed(rw.Records, s)
	return func(ctx context.Context, vm string, in client.Moment) (source, error) {
		return sourceOf(ctx, s, vm, in)
	}
}

func (d *Direct) opener(_ context.Context, vm string, in client.Moment) (source, error) {
	if !etcd.ValidName(vm) {
		return source{}, api.NotFound("VM", vm)
	}
	return d.source(vm, in), nil
}

func (open opener) find(ctx context.Context, vm string, at client.Moment) (*trialVM, error) {
	src, err := open(ctx, vm, at)
	if err != nil {
		return nil, err
	}
	m, err := src.find(ctx, at.Time, time.Time{})
	return src.at(m), err
}

func (src source) at(m archive.Moment) *trialVM {
	return &trialVM{archive.Member{History: src.History, Moment: m}, src}
}

// spec is empty for a definition that can't be read. The guest then runs without its network.
func (v *trialVM) spec() vmspec.Spec {
	var d definition
	_ = json.Unmarshal(v.Moment.Base.Definition, &d)
	return d.Spec
}

func (v *trialVM) memory() uint64 { return v.Moment.Base.Images[archive.MemoryImage].Size }

// partnerTime is how long a VM counts as a partner after the last packet. An application's connections may be idle for days.
const partnerTime = history.Millis(7 * 24 * time.Hour / time.Millisecond)

// partners lists the VMs that it talks to, the most recent first.
func (v *trialVM) partners(ctx context.Context) ([]string, error) {
	c, err := v.History.Contacts(ctx, v.Moment.Branch)
	maps.DeleteFunc(c.Partners, func(vm string, c archive.Contact) bool {
		return c.Last()+partnerTime < v.Moment.Time || !etcd.ValidName(vm)
	})
	return slices.SortedFunc(maps.Keys(c.Partners), func(a, b string) int {
		return cmp.Or(cmp.Compare(c.Partners[b].Last(), c.Partners[a].Last()), cmp.Compare(a, b))
	}), err
}

func (t trial) has(vm string) bool {
	return slices.ContainsFunc(t, func(v *trialVM) bool { return v.source.vm == vm })
}

// align gives the VMs one moment, and says in which ways they may disagree.
func (t trial) align(ctx context.Context) (warnings, conflicts []string, err error) {
	var members []*archive.Member
	for _, v := range t {
		members = append(members, &v.Member)
	}
	if len(t) > 1 {
		err = archive.Align(ctx, members)
	}
	warnings, conflicts = concerns(members)
	return warnings, conflicts, explain(err)
}

// absent warns of the partners that the trial lacks, as far as the caller may know of them.
func (t trial) absent(ctx context.Context) (warnings []string) {
	var vms, others []string
	for _, v := range t {
		partners, _ := v.partners(ctx) // the copies don't depend on that record
		vms, others = append(vms, v.source.vm), append(others, partners...)
	}
	slices.Sort(others)
	others = slices.DeleteFunc(slices.Compact(others), func(vm string) bool { return t.has(vm) || !api.Who(ctx).Scope.HasVM(vm) })
	if len(others) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("the trial can't reach %s, which %s talked to: to open them together, run tandem archive open %s",
		listOf(others), listOf(vms), strings.Join(slices.Concat(vms, others), " "))}
}

func (t trial) network() *isolated.Network {
	var members []isolated.Member
	for _, v := range t {
		s := v.spec()
		members = append(members, isolated.Member{Name: v.source.vm, Cards: s.Cards, Rules: s.Rules(), Senders: s.SenderAddresses()})
	}
	return isolated.NewNetwork(members)
}

func (t trial) copyOf(member int, n *isolated.Network, socket *os.File) rewind.Copy {
	return rewind.Copy{Network: n, Member: member, KVM: t[member].spec().Engine == vmspec.EngineKVM, Client: socket}
}

// copyError is the failure of one VM's copy, which ends them all.
type copyError struct {
	vm  string
	err error
}

func (e copyError) Error() string { return fmt.Sprintf("the copy of %s: %v", e.vm, e.err) }
func (e copyError) Unwrap() error { return e.err }

var errTrialOver = errors.New("the trial is over")

// run calls use once all copies run, with the connections to them by name, and then ends them. like has the directory for their
// files, and starts their processes.
func (t trial) run(ctx context.Context, like *rewind.Job, use func(context.Context, *isolated.Network, map[string]net.Conn) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel(errTrialOver)
	network, copies := t.network(), map[string]net.Conn{}
	for i, v := range t {
		dir, err := os.MkdirTemp(like.Dir, "copy")
		if err != nil {
			return err
		}
		running.Add(1)
		conn, err := isolated.Offer(func(socket *os.File) error {
			defer running.Done()
			defer os.RemoveAll(dir)
			j := &rewind.Job{History: v.History, Moment: v.Moment, Dir: dir, Run: like.Run}
			if err := j.Copy(ctx, t.copyOf(i, network, socket)); err != nil {
				cancel(copyError{v.source.vm, err})
			}
			return nil
		})
		if err != nil {
			running.Done()
			return err
		}
		context.AfterFunc(ctx, func() { conn.Close() })
		copies[v.source.vm] = conn
	}
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-network.Started():
	}
	err := use(ctx, network, copies)
	return cmp.Or(context.Cause(ctx), err)
}

// plan finds one moment for the VMs that a user has named.
func (open opener) plan(ctx context.Context, vms []client.GroupMember, at client.Moment) (t trial, warnings []string, err error) {
	if len(vms) > maxTrial {
		return nil, nil, api.Refuse("at most %d VMs can be opened together: name fewer", maxTrial)
	}
	for i, m := range vms {
		if scope := api.Who(ctx).Scope; !scope.HasVM(m.Name) {
			return nil, nil, scope.Refuse("open %.80s", m.Name)
		} else if slices.ContainsFunc(vms[:i], func(other client.GroupMember) bool { return other.Name == m.Name }) {
			return nil, nil, api.Refuse("%.80s is named twice: name each VM once", m.Name)
		}
	}
	t = make(trial, len(vms))
	group, finding := errgroup.WithContext(ctx)
	for i, m := range vms {
		group.Go(func() (err error) {
			t[i], err = open.find(finding, m.Name, client.Moment{Archive: at.Archive, Time: at.Time, Branch: m.Branch, AsOf: at.AsOf})
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return nil, nil, err
	}
	for _, v := range t {
		warnings = append(warnings, v.source.warnings(v.Moment)...)
	}
	unproven, conflicts, err := t.align(ctx)
	return t, slices.Concat(warnings, unproven, conflicts, t.absent(ctx)), err
}

// serve lets a client examine the copies.
func (t trial) serve(ctx context.Context, like *rewind.Job, socket *os.File, warnings []string) error {
	return t.run(ctx, like, func(ctx context.Context, _ *isolated.Network, copies map[string]net.Conn) error {
		return isolated.ServeMembers(ctx, socket, copies, warnings)
	})
}

// Trial runs copies of several VMs together, as a task that ends with ctx at the latest.
func (rw *Rewinder) Trial(ctx context.Context, vm string, query url.Values) (net.Conn, error) {
	at, err := momentOf(query)
	if err == nil {
		at.Time, _, err = timesOf(query)
	}
	_, s, second := rw.Records.Load(ctx)
	if err = cmp.Or(err, second); err != nil {
		return nil, err
	}
	vms := []client.GroupMember{{Name: vm, Branch: at.Branch}}
	for _, text := range query["with"] {
		name, branch, _ := strings.Cut(text, "=")
		vms = append(vms, client.GroupMember{Name: name, Branch: branch})
	}
	t, warnings, err := rw.opener(s).plan(ctx, vms, at)
	if err != nil {
		return nil, err
	}
	return isolated.Offer(func(socket *os.File) error {
		x := &extracting{reading: reading{rw: rw, Of: vm, source: t[0].source, moment: &t[0].Moment}, request: ctx, partners: t.partnersMemory()}
		x.do = func(ctx context.Context, j *rewind.Job, _ time.Time) error {
			return cmp.Or(t.serve(ctx, j, socket, warnings), os.WriteFile(j.OutputFile(), nil, 0o600))
		}
		_, err := x.run("isolated copies", query)
		return err
	})
}

// partnersMemory returns the bytes that the copies after the first need.
func (t trial) partnersMemory() (sum uint64) {
	for _, v := range t[1:] {
		sum += v.memory() + uint64(cluster.DefaultPolicy().Overhead)
	}
	return sum
}

// OpenTrial runs copies of several VMs together.
func (d *Direct) OpenTrial(ctx context.Context, vms []client.GroupMember, at client.Moment) (net.Conn, error) {
	t, warnings, err := opener(d.opener).plan(ctx, vms, at)
	if err = cmp.Or(err, t.fitsHere()); err != nil {
		return nil, err
	}
	return isolated.Offer(func(socket *os.File) error {
		return d.inTemporary(t[0].source, t[0].Moment, func(j *rewind.Job) error { return t.serve(ctx, j, socket, warnings) })
	})
}

// fitsHere refuses several copies for which this machine lacks the memory.
func (t trial) fitsHere() error {
	free, err := host.MemInfo("MemAvailable")
	if len(t) < 2 || err != nil {
		return nil
	}
	if need := t[0].memory() + t.partnersMemory(); need > uint64(free) {
		return fmt.Errorf("the copies need %d MiB of memory, and this machine has %d MiB available: open fewer VMs, or use a larger machine", need>>20, free>>20)
	}
	return nil
}

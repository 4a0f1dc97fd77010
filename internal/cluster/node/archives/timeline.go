// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"cmp"
	"context"
	"net/url"
	"slices"
	"sync"

	"tandem/client"
	"tandem/internal/cluster/etcd"
	"tandem/internal/services/archive"
)

// maxIndexes is how many histories' listings a daemon remembers.
const maxIndexes = 256

// indexes caches the listings of histories, so that an open dashboard does not list a whole history at each refresh.
type indexes struct {
	mu  sync.Mutex
	all map[[2]string]*index // by the archive's ID and the VM
}

type index struct {
	mu sync.Mutex
	archive.Index
}

func (xs *indexes) of(id, vm string, afresh bool) *index {
	xs.mu.Lock()
	defer xs.mu.Unlock()
	if xs.all == nil || len(xs.all) > maxIndexes {
		xs.all = map[[2]string]*index{}
	}
	key := [2]string{id, vm}
	if xs.all[key] == nil || afresh {
		xs.all[key] = new(index)
	}
	return xs.all[key]
}

// Timeline lists what an archive has of a VM.
func (ct *Catalog) Timeline(ctx context.Context, vm string, query url.Values) (client.Timeline, error) {
	s, err := ct.records.Current(ctx)
	in, invalid := momentOf(query)
	if err = cmp.Or(invalid, err); err != nil {
		return client.Timeline{}, err
	}
	ctx = archive.RetryFor(ctx, answerTime)
	src, err := sourceOf(ctx, unsealed(ct.records, s), vm, in)
	if err != nil {
		return client.Timeline{}, err
	}
	x := new(index)
	if in.AsOf.IsZero() {
		x = ct.indexes.of(s.Archives[src.archive].ID, vm, query.Get("refresh") == "true")
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	v, _ := s.VM(vm)
	return src.timeline(ctx, &x.Index, authorOf(s, v))
}

func (src source) timeline(ctx context.Context, x *archive.Index, own archive.Author) (client.Timeline, error) {
	found, err := x.Timeline(ctx, src.History, archive.Now())
	t := client.Timeline{VM: src.vm, Archive: src.archive, Stretches: []client.Stretch{}, Objects: found.Objects, Bytes: found.Bytes}
	for _, s := range found.Stretches {
		stretch := client.Stretch{From: archive.TimeOf(s.From), Until: archive.TimeOf(s.Until), Bases: s.Bases, Branch: s.Branch.Text()}
		if from := s.Continues; from.Time != 0 {
			stretch.Continues = client.Moment{Time: archive.TimeOf(min(from.Time, s.From)), Branch: from.Branch.Text()}
		}
		t.Stretches = append(t.Stretches, stretch)
		if author, first := found.Authors[s.Branch]; first {
			delete(found.Authors, s.Branch)
			t.Branches = append(t.Branches, branchOf(s.Branch, author, own))
		}
	}
	return t, explain(err)
}

// branchOf describes a branch. Its author's record may be forged, so only names are taken from it.
func branchOf(id archive.Branch, author, own archive.Author) client.Branch {
	b := client.Branch{ID: id.Text(), Own: id != 0 && id == own.Branch}
	if b.Own {
		author = own
	}
	b.Created = author.Created
	if etcd.ValidName(author.Cluster) {
		b.Cluster = author.Cluster
	}
	b.Hosts = slices.DeleteFunc(slices.Clone(author.Hosts[:min(len(author.Hosts), 16)]), func(name string) bool { return !etcd.ValidName(name) })
	return b
}

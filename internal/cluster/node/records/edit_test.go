// SPDX-License-Identifier: Apache-2.0

package records

import (
	"context"
	"errors"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/volume"
)

// flakyStore holds one VM. Its counts say how many of the next calls get no answer.
type flakyStore struct {
	vm                                 registry.VM
	lostReads, lostWrites, lostAnswers int
}

func (f *flakyStore) Load(context.Context) (*registry.Snapshot, error) {
	if f.lostReads--; f.lostReads >= 0 {
		return nil, etcd.ErrSilent
	}
	return &registry.Snapshot{VMs: []registry.VM{f.vm}}, nil
}

func (f *flakyStore) SaveMovedVM(_ context.Context, _ *registry.Snapshot, v registry.VM) error {
	if f.lostWrites--; f.lostWrites >= 0 {
		return etcd.ErrSilent
	}
	f.vm = v
	if f.lostAnswers--; f.lostAnswers >= 0 {
		return etcd.ErrSilent
	}
	return nil
}

func (f *flakyStore) detach(ctx context.Context, patience time.Duration) error {
	f.vm.Name, f.vm.Spec.Disks = "db", volume.ParseAll([]client.Disk{"replicated:1"})
	_, err := edit(ctx, f, "db", patience, func(v *registry.VM) {
		v.Spec.PutDisk(0, volume.Disk{}, 0)
		v.Detached = append(v.Detached, client.DetachedDisk{Disk: "replicated:1"})
	})
	return err
}

// A change of a running VM is recorded exactly once, although etcd is silent for a while.
func TestEditOutlastsSilence(t *testing.T) {
	for _, faults := range []flakyStore{{lostReads: 2}, {lostWrites: 2}, {lostAnswers: 2}, {lostReads: 1, lostWrites: 1, lostAnswers: 1}} {
		f := faults
		if err := f.detach(t.Context(), time.Hour); err != nil || !f.vm.Spec.Disks[0].IsEmpty() || len(f.vm.Detached) != 1 {
			t.Errorf("%+v: %v, with the disks %v and the detached disks %v", faults, err, f.vm.Spec.Disks, f.vm.Detached)
		}
	}
}

// The wait for etcd ends with the patience or with the request.
func TestEditGivesUp(t *testing.T) {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for ctx, patience := range map[context.Context]time.Duration{t.Context(): 0, ended: time.Hour} {
		if err := (&flakyStore{lostWrites: 1}).detach(ctx, patience); !errors.Is(err, etcd.ErrSilent) {
			t.Errorf("with a patience of %v: %v", patience, err)
		}
	}
}

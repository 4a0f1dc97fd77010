// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"context"
	"net/url"
	"os"
	"time"

	"tandem/client"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
	"tandem/internal/host/rewind"
)

// A verification may find sectors that are damaged in every copy. The primary's host then reads those sectors from the archive's
// latest moment, offers them to the primary, and verifies again. The primary accepts only data that matches the sector's checksum,
// so an outdated archive can do no harm.

// repairAttempt names the verifications of a primary that must not cause another repair: the one that caused this repair, and
// the one that follows it.
type repairAttempt struct {
	owner string
	upTo  uint64
}

// keepRepairing begins the repairs that are due. Only KeepVerifying calls it, so rw.repairs needs no lock.
func (rw *Rewinder) keepRepairing(ctx context.Context, s *registry.Snapshot) {
	for _, v := range s.VMs {
		run, tried := s.Verifications[v.Name].Newest, rw.repairs[v.Name]
		foundDamage := run != nil && !run.Running && run.Unresolved > 0
		if !foundDamage || v.Spec.Archive().Name == "" {
			continue
		}
		if tried.owner == run.Owner && run.Number <= tried.upTo {
			continue
		}
		p, here := rw.Table.ReplicaOf(v.Name)
		found := p.Status.Verification
		isSameRun := here && p.Token == run.Owner && found != nil && found.Number == run.Number
		if !isSameRun || len(found.Lost) == 0 || isVerifying(s, v.Name) {
			continue
		}
		rw.repairs[v.Name] = repairAttempt{run.Owner, run.Number + 1}
		rw.Local.Go(func() {
			if err := rw.repair(ctx, p, found.Lost); err != nil && ctx.Err() == nil {
				rw.Records.EventSoon(ctx, v.Name, "trouble", "the damaged sectors could not be fetched from the archive: "+brief(err))
			}
		})
	}
}

func isVerifying(s *registry.Snapshot, vm string) bool {
	_, found := s.FindTask(func(t registry.Task) bool { return t.Kind == client.TaskDiskVerify && t.VM == vm && !t.Over() })
	return found
}

func (rw *Rewinder) repair(ctx context.Context, p processes.Replica, lost []control.Lost) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	x := &extracting{reading: reading{rw: rw, Of: p.VM}, request: ctx}
	x.do = func(ctx context.Context, j *rewind.Job, _ time.Time) error {
		err := j.ReadDisks(ctx, func(read rewind.DiskReader) error {
			for _, l := range lost {
				data, err := read(l.Slot, l.Offset, l.Length)
				if err == nil {
					err = p.Client.OfferSectors(l.Slot, l.Offset, data)
				}
				if err != nil {
					return err
				}
			}
			return nil
		})
		if err == nil {
			_, err = rw.Verifier.Start(ctx, p.VM, client.VerifyRequest{})
		}
		if err != nil {
			return err
		}
		return os.WriteFile(j.OutputFile(), nil, 0o600)
	}
	_, err := x.run("damaged sectors", url.Values{})
	return err
}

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
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/control"
	"tandem/internal/host/rewind"
)

// When a verification leaves sectors that no copy has any more, the primary's host offers it those of the archive's latest moment,
// and verifies again. The primary takes only what matches a checksum, so a stale archive can do no harm.

// repairAttempt names the verifications of a primary that need no further attempt: the one that has caused it, and the one that it starts.
type repairAttempt struct {
	owner string
	upTo  uint64
}

// keepRepairing begins the attempts that are due. Only its controller calls it.
func (rw *Rewinder) keepRepairing(ctx context.Context, s *registry.Snapshot) {
	for _, v := range s.VMs {
		run, tried := s.Verification(v).Newest, rw.repairs[v.Name]
		if run == nil || run.Running || run.Unresolved == 0 || vmspec.ArchivingOf(v.Spec).Name == "" || tried.owner == run.Owner && run.Number <= tried.upTo {
			continue
		}
		p, here := rw.Table.ReplicaOf(v.Name)
		found := p.Status.Verification
		if !here || p.Token != run.Owner || found == nil || found.Number != run.Number || len(found.Lost) == 0 || isVerifying(s, v.Name) {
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

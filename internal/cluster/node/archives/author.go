// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"tandem/internal/cluster/api"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/services/archive"
)

// ownEpochs is how many of a VM's last epochs are searched for runs that an older release wrote without a record.
const ownEpochs = 1000

// authorOf describes a VM as the writer of a branch. A cluster that was restored or recovered begins new branches, because the
// original cluster may still run somewhere.
func authorOf(s *registry.Snapshot, v registry.VM) archive.Author {
	if v.Name == "" {
		return archive.Author{}
	}
	last := s.States[v.Name].Epoch
	a := archive.Author{Cluster: s.Identity.ID, Created: v.Made, Branch: max(archive.Branch(runOf(s, v, 0)), 1), Run: runOf(s, v, last), Runs: map[archive.Run]bool{}}
	for back := range min(last, ownEpochs) + 1 {
		a.Runs[runOf(s, v, last-back)] = true
	}
	for _, host := range s.Nodes {
		if !host.Witness {
			a.Hosts = append(a.Hosts, host.Name)
		}
	}
	return a
}

// runOf returns the run that begins with the start of a VM in an epoch.
func runOf(s *registry.Snapshot, v registry.VM, epoch uint64) archive.Run {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s %d %d %d", s.Identity.ID, s.Identity.Generation, v.Made.UnixNano(), epoch))
	return archive.Run(binary.LittleEndian.Uint64(sum[:]))
}

// noteRewind records in the archive that the VM continues from the moment m. began is the time at which the rewind began.
func (src source) noteRewind(ctx context.Context, s *registry.Snapshot, m archive.Moment, began time.Time) error {
	v, _ := s.VM(src.vm)
	return src.As(authorOf(s, v)).NoteRewind(archive.RetryFor(ctx, answerTime), archive.MillisOf(began), m)
}

// NotePeriods tells the archive of a VM that does not run about the VM's periods, for those who prune it from outside.
func (ct *Catalog) NotePeriods(ctx context.Context, v registry.VM) error {
	s, settings := ct.records.Newest(), v.Spec.Archive()
	hasRun := s.States[v.Name].Epoch > 0
	if settings.Name == "" || !hasRun || observe.IsOn(s, v) {
		return nil
	}
	a, err := open(unsealed(ct.records, s).Archives[settings.Name], time.Time{})
	if err == nil {
		periods := archive.Retention{Keep: settings.Keep, Daily: settings.Daily}
		err = a.Of(v.Name).As(authorOf(s, v)).NotePeriods(archive.RetryFor(ctx, answerTime), archive.Now(), periods)
	}
	if err != nil {
		return api.Failf(http.StatusBadGateway, "the change is stored, but tandem archive prune would not know of it: %v; repeat the command on a server that reaches the archive", err)
	}
	return nil
}

// retentionOf returns the retention of the VM that wrote a base.
func retentionOf(b *archive.Base) archive.Retention {
	var d definition
	_ = json.Unmarshal(b.Definition, &d) // After an error, the defaults apply.
	settings := d.Spec.Archive()
	return archive.Retention{Keep: settings.Keep, Daily: settings.Daily}
}

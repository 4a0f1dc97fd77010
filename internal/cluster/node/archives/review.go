// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/core/history"
	"tandem/internal/services/archive"
)

// isLatestOf reports whether a moment is the latest that a VM has written to its archive.
func isLatestOf(v registry.VM, m client.Moment) bool {
	own := v.Spec.Archive().Name
	return own != "" && cmp.Or(m.Archive, own) == own && m.Time.IsZero() && m.AsOf.IsZero() && m.Branch == ""
}

// oldIsDue picks one in four scheduled verifications to restore an old moment too, which downloads the VM a second time.
func oldIsDue() bool { return rand.N(4) == 0 }

// review checks that the objects of all retained moments exist. If old is set, it also calls restore with a random retained moment.
// lacks describes what can't be restored. That does not fail the verification, because a new base would not help.
func (src source) review(ctx context.Context, keep time.Duration, old bool, restore func(archive.Moment) error) (lacks string, err error) {
	audit, err := src.Audit(ctx, archive.MillisOf(time.Now().Add(-keep)))
	switch {
	case err != nil:
		return "", err
	case audit.Damage != nil:
		return fmt.Sprintf("some moments from %s on can't be restored: %.300s", text(audit.From), audit.Damage), nil
	case !old || len(audit.Sound) == 0:
		return "", nil
	}
	base := audit.Sound[rand.N(len(audit.Sound))]
	run, at := src.On(base.Run.Text()), base.Time+rand.N[history.Millis](60_000)
	m, err := run.Find(ctx, at, at)
	if gap := (*archive.GapError)(nil); errors.As(err, &gap) {
		at = gap.Before
		m, err = run.Find(ctx, at, at)
	}
	if err == nil {
		err = restore(m)
	}
	if _, again := run.Find(ctx, at, at); errors.As(again, new(*archive.GapError)) { // it was pruned meanwhile
		return "", nil
	} else if errors.As(err, new(*archive.LossError)) {
		return fmt.Sprintf("the moment %s can't be restored: %.300s", text(at), err), nil
	}
	return "", err
}

// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/services/archive"
)

// A rewind in place waits presentTime for the first base of a VM that has just started, and troubleTime for trouble to pass.
const (
	presentTime = time.Minute
	troubleTime = 5 * time.Second
)

// errNotYet says that the archive lacks a VM's present, and will probably have it soon.
var errNotYet = errors.New("its first base since its start is not complete, or the uploads lag")

// awaitPresent refuses to rewind a VM in place unless another rewind could take that back.
func awaitPresent(ctx context.Context, rc *records.Records, vm string) error {
	began := time.Now()
	passes := func(err error) bool {
		return time.Since(began) < troubleTime || time.Since(began) < presentTime && (errors.Is(err, errNotYet) || records.Silent(err))
	}
	err := local.RetryWhile(ctx, passes, func() error {
		_, s, v, err := rc.LoadVM(ctx, vm)
		if err != nil {
			return err
		}
		return checkPresent(ctx, unsealed(rc, s), v, time.Now())
	})
	if err == nil || ctx.Err() != nil {
		return err
	}
	return api.Failf(http.StatusConflict, "the present state of %s is not in its archive, so this rewind could not be taken back (%v): "+
		"wait for the archive, use --as NAME, or add --discard-present", vm, err)
}

// checkPresent says why the archive lacks a VM's present state. The last seconds of a running VM follow through its spool.
func checkPresent(ctx context.Context, s *registry.Snapshot, v client.VM, now time.Time) error {
	status, host := observe.ArchiveOf(s, v, now), s.Claims[v.Name].Node
	switch r := s.Alive[host].Archived[v.Name]; {
	case s.States[v.Name].Epoch == 0: // it has never run
		return nil
	case status == nil:
		return errors.New("it writes to none")
	case status.Trouble != "" && r.Damage == "" && r.Last == 0: // a first base that was given up is reported until the next is complete
		return fmt.Errorf("%w: %s", errNotYet, status.Trouble)
	case status.Trouble != "" || r.Damage != "":
		return errors.New(cmp.Or(r.Damage, status.Trouble))
	case !s.Copies[v.Name][host].Alive:
		return checkLastRun(ctx, s, v)
	case r.Last == 0 || archive.Run(r.Run) != authorOf(s, v).Run || now.Sub(status.Saved) > uploadTime+s.Archives[status.Name].UploadEvery():
		return errNotYet
	}
	return nil
}

// checkLastRun is checkPresent for a VM that is off.
func checkLastRun(ctx context.Context, s *registry.Snapshot, v client.VM) error {
	src, err := sourceOf(ctx, s, v.Name, client.Moment{})
	if err != nil {
		return err
	}
	m, err := src.find(ctx, time.Time{}, time.Time{})
	if err == nil && (m.Base.Run != authorOf(s, v).Run || m.Cut) {
		return errors.New("the archive lacks the end of its last run")
	}
	return err
}

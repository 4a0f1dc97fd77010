// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/services/archive"
)

// A rewind in place overwrites a VM's present state. The rule: unless the operator gives --discard-present, it does so only if the
// archive has that state, so that a second rewind can undo the first. For a running VM, the archive must have a base of the current
// run and recent uploads, with no reported trouble. For a VM that is off, it must have the last run without a gap. This assumes
// that the primary's host still uploads the last seconds from its spool after the VM has stopped.

// A rewind in place waits up to presentTime for the first base of a VM that has just started, and up to troubleTime after any other error.
const (
	presentTime = time.Minute
	troubleTime = 5 * time.Second
)

// errNotYet means that the archive lacks a VM's present state, but will probably have it soon.
var errNotYet = errors.New("its first base since its start is not complete, or the uploads lag")

// awaitPresent waits until the archive has a VM's present state, and refuses the rewind if that takes too long.
func awaitPresent(ctx context.Context, rc *records.Records, vm string) error {
	began := time.Now()
	mayRetry := func(err error) bool {
		temporary := errors.Is(err, errNotYet) || records.Silent(err)
		return time.Since(began) < troubleTime || temporary && time.Since(began) < presentTime
	}
	err := local.RetryWhile(ctx, mayRetry, func() error {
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

// checkPresent returns an error if the archive lacks a VM's present state.
func checkPresent(ctx context.Context, s *registry.Snapshot, v registry.VM, now time.Time) error {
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

// AwaitPresent waits a while until the archive has a VM's present state. Of a VM that is off, it must have the last entry.
// It returns the VM's partners of the last day that the caller may see.
func (rw *Rewinder) AwaitPresent(ctx context.Context, vm string) ([]string, error) {
	if err := rw.awaitUploads(ctx, vm); err != nil {
		return nil, err
	}
	s := unsealed(rw.Records, rw.Records.Newest())
	src, err := sourceOf(ctx, s, vm, client.Moment{})
	if err != nil {
		return nil, err
	}
	v, _ := s.VM(vm)
	partners, err := src.partnersSince(ctx, s, archive.Moment{Branch: authorOf(s, v).Branch, Time: archive.MillisOf(time.Now().Add(-24 * time.Hour))})
	return slices.DeleteFunc(append([]string{}, partners...), func(name string) bool { return !api.Who(ctx).Scope.HasVM(name) }), err
}

func (rw *Rewinder) awaitUploads(ctx context.Context, vm string) error {
	began := time.Now()
	err := local.RetryWhile(ctx, func(err error) bool { return !errors.As(err, new(client.Failure)) && time.Since(began) < presentTime }, func() error {
		_, s, v, err := rw.Records.LoadVM(ctx, vm)
		if err != nil {
			return err
		}
		if v.Spec.Archive().Name == "" {
			return api.Refuse("%s has no archive: give it one with tandem set %[1]s --archive NAME", vm)
		}
		if s = unsealed(rw.Records, s); observe.HasEnded(s, v, "", "") {
			return checkLastEntry(ctx, s, v)
		}
		return checkPresent(ctx, s, v, time.Now())
	})
	if err == nil || errors.As(err, new(client.Failure)) {
		return err
	}
	return api.Failf(http.StatusConflict, "the archive does not have the present state of %s yet (%v): see tandem info %[1]s, and try again", vm, err)
}

// checkLastEntry returns an error unless the archive has all that a VM has done before it was switched off.
func checkLastEntry(ctx context.Context, s *registry.Snapshot, v registry.VM) error {
	claim := s.Claims[v.Name]
	last := s.Copies[v.Name][claim.Node]
	if last.Token != claim.Owner || last.LastEntry == 0 {
		return api.Failf(http.StatusConflict, "%s has not been switched off in order since its disks last changed, so its archive may lack something: start it, and try again", v.Name)
	}
	src, err := sourceOf(ctx, s, v.Name, client.Moment{Branch: authorOf(s, v).Run.Text()})
	if err != nil {
		return err
	}
	m, err := src.Find(ctx, archive.Forever, archive.Forever)
	switch {
	case errors.As(err, new(*archive.GapError)) || err == nil && m.Cut:
		return api.Failf(http.StatusConflict, "the archive lacks the end of the last run of %s: start it, and try again", v.Name)
	case err == nil && uint64(archive.ChainOf(m.Base.BaseName, m.Log).Last) < last.LastEntry:
		return errors.New("its last seconds are still being uploaded")
	}
	return err
}

// checkLastRun is checkPresent for a VM that is off.
func checkLastRun(ctx context.Context, s *registry.Snapshot, v registry.VM) error {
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

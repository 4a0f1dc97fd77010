// SPDX-License-Identifier: Apache-2.0

package status

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/judge"
	"tandem/internal/cluster/registry"
)

const (
	longestReason = 200
	longestMute   = 366 * 24 * time.Hour
)

// Mutes lists the mutes that the caller may see.
func (rp *Reporter) Mutes(ctx context.Context) ([]client.Mute, error) {
	s, err := rp.records.Current(ctx)
	if err != nil {
		return nil, err
	}
	list := []client.Mute{}
	for _, m := range s.Noted.Mutes {
		if maySee(ctx, m.VM) {
			list = append(list, m.Mute)
		}
	}
	return list, nil
}

// maySee reports whether the caller's token covers a VM, or the whole cluster if vm is empty.
func maySee(ctx context.Context, vm string) bool { return api.Who(ctx).HasVM(vm) }

// Mute mutes conditions. A whole VM, and a condition that is absent, can be muted only for a time, as before planned work.
func (rp *Reporter) Mute(ctx context.Context, id string, q client.MuteRequest) (client.Mute, error) {
	m := condition.Mute{Mute: client.Mute{Condition: id, Reason: strings.TrimSpace(q.Reason), By: api.Who(ctx).Name}}
	if m.Reason == "" || len(m.Reason) > longestReason || strings.ContainsFunc(m.Reason, unicode.IsControl) {
		return m.Mute, api.Refuse("give a reason of one line and at most %d bytes, so that your colleagues know why", longestReason)
	}
	if q.Seconds < 0 || q.Seconds > int64(longestMute/time.Second) {
		return m.Mute, api.Refuse("a mute can last for at most a year: choose a shorter time, or none to mute the condition until it ends")
	}
	if q.Seconds > 0 {
		m.Until = time.Now().UTC().Add(time.Duration(q.Seconds) * time.Second).Truncate(time.Second)
	}
	c, s, err := rp.records.Load(ctx)
	if err != nil {
		return m.Mute, err
	}
	if at := slices.IndexFunc(s.Noted.Mutes, func(old condition.Mute) bool { return old.Condition == id }); at >= 0 && q.Seconds == 0 {
		m.Until = s.Noted.Mutes[at].Until // only the reason changes
	}
	warning, err := rp.admit(ctx, s, &m)
	if err != nil {
		return m.Mute, err
	}
	if err := saveMutes(ctx, c, s, s.Noted.With(m)); err != nil {
		return m.Mute, err
	}
	rp.records.RecordRequest(ctx, c, m.VM, 0, "%s is %s", id, m.Mute)
	m.Warning = warning
	return m.Mute, nil
}

// admit checks a new mute and sets its VM. The warning says why the mute may have no effect.
func (rp *Reporter) admit(ctx context.Context, s *registry.Snapshot, m *condition.Mute) (warning string, err error) {
	d, o, err := rp.planner.Plan(s, time.Now(), nil)
	if err != nil {
		return "", err
	}
	current := judge.SurveyOf(s, time.Now()).View(rp.vmInfos(s, d, o, nil), rp.health.Voters()).All()
	vm, known := judge.MuteOwner(s, current, m.Condition)
	m.VM = vm
	covered := current.Where(m.Covers)
	plausibleID := len(covered) > 0 || len(m.Condition) <= longestReason
	known = known && maySee(ctx, vm) && plausibleID
	switch {
	case known && m.OfVM() && m.Until.IsZero():
		return "", api.Refuse("a whole VM is muted only for a time, so that it can't be forgotten: add one, as in --for 2h")
	case !known, len(covered) == 0 && m.Until.IsZero():
		return "", client.Failure{Code: http.StatusNotFound, Reason: client.NoSuch("condition"),
			Err: fmt.Errorf("there is no condition or VM %.80q: copy its ID from tandem status, or add --for to mute a condition of an existing VM or host in advance", m.Condition)}
	case len(covered) == 0:
		return judge.MuteWarning(s, *m), nil
	}
	return "", nil
}

func saveMutes(ctx context.Context, c *etcd.Client, s *registry.Snapshot, noted condition.Memory) error {
	if len(noted.Mutes) > condition.MaxMutes {
		return api.Refuse("a cluster can have at most %d mutes: end some with tandem unmute", condition.MaxMutes)
	}
	return c.SaveNoted(ctx, s, noted)
}

// Unmute ends a mute.
func (rp *Reporter) Unmute(ctx context.Context, id string) (none struct{}, _ error) {
	c, s, err := rp.records.Load(ctx)
	if err != nil {
		return none, err
	}
	m, stored := s.Noted.Find(id)
	kind, rest, _ := strings.Cut(id, ":")
	if !stored {
		m.VM, _, _ = strings.Cut(rest, ":")
	}
	v, _ := s.VM(m.VM)
	proof, doubt := s.Proof(v), condition.Of(client.ConditionKind(kind)).Doubt
	switch accepted := slices.Contains(proof.Accepted, doubt); {
	case !maySee(ctx, m.VM), !stored && !accepted:
		return none, client.Failure{Code: http.StatusNotFound, Reason: client.NoSuch("mute"), Err: fmt.Errorf("%.80q is not muted: tandem mute lists what is", id)}
	case stored:
		err = c.SaveNoted(ctx, s, s.Noted.Without(id))
	default:
		proof.Accepted = slices.DeleteFunc(slices.Clone(proof.Accepted), func(d client.Doubt) bool { return d == doubt })
		err = c.SaveSide(ctx, s, v, &proof)
	}
	if err == nil {
		rp.records.RecordRequest(ctx, c, m.VM, 0, "%s is no longer muted", id)
	}
	return none, err
}

// AcceptUnknown mutes a VM's lasting doubts, and returns them.
func (rp *Reporter) AcceptUnknown(ctx context.Context, name string) ([]client.Answer, error) {
	c, s, v, err := rp.records.LoadVM(ctx, name)
	if err != nil {
		return nil, err
	}
	i, err := rp.describe(s, v)
	if err != nil {
		return nil, err
	}
	noted, proof, accepted := judge.Accept(s, &i, api.Who(ctx).Name)
	if len(accepted) == 0 {
		return nil, api.Refuse("no answer of %s stays unknown, so there is nothing to accept: tandem ft status %[1]s shows its answers", name)
	}
	if err := saveMutes(ctx, c, s, noted); err != nil {
		return nil, err
	}
	if err := c.SaveSide(ctx, s, v, &proof); err != nil {
		return nil, err
	}
	for _, a := range accepted {
		rp.records.RecordRequestFor(ctx, c, name, client.Event{Text: "accept that " + a.Detail})
	}
	return accepted, nil
}

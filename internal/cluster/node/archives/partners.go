// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/registry"
	"tandem/internal/services/archive"
)

// partnersSince lists the VMs with which a VM may have exchanged packets after a moment, on its branch or on the VM's own. They would
// disagree with it if it went back alone.
func (src source) partnersSince(ctx context.Context, s *registry.Snapshot, m archive.Moment) ([]string, error) {
	v, _ := s.VM(src.vm)
	found := map[string]bool{}
	for _, branch := range slices.Compact([]archive.Branch{m.Branch, authorOf(s, v).Branch}) {
		contacts, err := src.Contacts(ctx, branch)
		if err != nil {
			return nil, explain(err)
		}
		for vm, c := range contacts.Partners {
			if c.Last()+2*archive.ContactsEvery >= m.Time && etcd.ValidName(vm) {
				found[vm] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(found)), nil
}

// checkAlone refuses a request for one VM that lacks a yes: any in place, and a restore that leaves partners behind.
func (w *rewinding) checkAlone(ctx context.Context, s *registry.Snapshot) error {
	vm, q := w.Of, w.Request
	if q.As != "" && q.As != vm {
		return nil
	}
	var partners []string
	err := w.find(ctx)
	if err == nil {
		partners, err = w.source.partnersSince(ctx, s, *w.moment)
	}
	if q.As == "" { // one that is deleted can't disagree
		partners = slices.DeleteFunc(partners, func(name string) bool { _, exists := s.VM(name); return !exists })
	}
	named, together := describePartners(ctx, vm, partners, q.As == "")
	switch {
	case q.As == "" && !q.Yes && named == "":
		return api.Failf(http.StatusConflict, "this would stop %s and take back everything that it has done since then: add --yes, or use --as NAME for a second VM", vm)
	case err != nil || named == "":
		return err
	case q.Yes:
		w.leftOut = []string{fmt.Sprintf("%s goes back without %s, so they may disagree about what has happened", vm, named)}
		return nil
	case q.As == "":
		return api.Failf(http.StatusConflict, "this would stop %s and take back everything that it has done since then, and it would disagree with %s, which it has talked to: %sadd --yes to rewind it alone",
			vm, named, together)
	}
	return api.Failf(http.StatusConflict, "%s has talked to %s, and would disagree with that if each came back alone: %sadd --yes to restore it alone", vm, named, together)
}

// describePartners names a VM's partners, and says how to take them along. A limited token learns only that there are some.
func describePartners(ctx context.Context, vm string, partners []string, inPlace bool) (named, together string) {
	switch {
	case len(partners) == 0:
		return "", ""
	case api.Who(ctx).Scope.Limited():
		return "other VMs", ""
	case inPlace:
		return listOf(partners), fmt.Sprintf("name them all, as in 'tandem rewind %s %s', or ", vm, strings.Join(partners, " "))
	}
	return listOf(partners), fmt.Sprintf("name them all (%s %s), use --all, or ", vm, strings.Join(partners, " "))
}

// listOf joins names as a sentence does.
func listOf(names []string) string {
	if last := len(names) - 1; last > 0 {
		return strings.Join(names[:last], ", ") + " and " + names[last]
	}
	return strings.Join(names, "")
}

// concerns says in which ways some aligned VMs may disagree. Only the conflicts are known to be so.
func concerns(members []*archive.Member) (warnings, conflicts []string) {
	var unproven []string
	for _, m := range members {
		if m.Unproven {
			unproven = append(unproven, m.Name())
		}
		for _, other := range m.AheadOf {
			conflicts = append(conflicts, fmt.Sprintf("%s has received packets that %s has not sent by %s, and no moment near that suits both",
				m.Name(), other.Name(), text(other.Moment.Time)))
		}
	}
	if len(unproven) > 0 {
		warnings = []string{fmt.Sprintf("one moment can't be proven, because the log of %s does not list all packets of that time (it may have only just begun, or be from a release before 0.12): "+
			"check that the VMs agree", listOf(unproven))}
	}
	return warnings, conflicts
}

// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"fmt"
	"slices"
	"strings"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/registry"
)

// MuteOwner returns the VM that a mute's ID is about, which is empty for the cluster. It reports whether the ID names anything that exists.
func MuteOwner(s *registry.Snapshot, current client.Conditions, id string) (vm string, known bool) {
	if at := slices.IndexFunc(current, func(c client.Condition) bool { return c.ID == id }); at >= 0 {
		return current[at].VM, true
	}
	if _, isVM := s.VM(id); isVM {
		return id, true
	}
	kind, rest, hasRest := strings.Cut(id, ":")
	meaning := condition.Of(client.ConditionKind(kind))
	if meaning.Kind == "" || !hasRest {
		return "", meaning.Kind != ""
	}
	if meaning.Is(condition.OfCluster) {
		_, known = s.Node(rest)
		return "", known
	}
	vm, _, _ = strings.Cut(rest, ":")
	_, known = s.VM(vm)
	return vm, known
}

// MuteWarning says why a mute that covers no current condition may never cover one. The result is empty if the mute looks right.
func MuteWarning(s *registry.Snapshot, m condition.Mute) string {
	word, rest, _ := strings.Cut(m.Condition, ":")
	_, subject, hasSubject := strings.Cut(rest, ":")
	switch kind := client.ConditionKind(word); {
	case rest == "":
	case m.VM == "":
		return machineWarning(s, kind, rest)
	case condition.Of(kind).Is(condition.OfCheck):
		v, _ := s.VM(m.VM)
		matches := func(c serviceCheck) bool {
			return c.warns == (kind == condition.CheckWarning) && (!hasSubject || c.name == subject)
		}
		if !slices.ContainsFunc((&vmEvidence{vm: v}).allChecks(), matches) {
			return fmt.Sprintf("no check of %s can have that condition, so this mutes nothing: tandem mute %[1]s covers the whole VM", m.VM)
		}
	case hasSubject:
		return fmt.Sprintf("no condition has that ID now, so this may mute nothing: %s covers all of that kind", client.ConditionID(kind, m.VM, ""))
	}
	return ""
}

func machineWarning(s *registry.Snapshot, kind client.ConditionKind, name string) string {
	down := condition.HostDown
	if h, _ := s.Node(name); h.Witness {
		down = condition.WitnessDown
	}
	switch kind {
	case down, condition.Maintenance, condition.MaintenanceEntering:
		return ""
	case condition.HostDown, condition.WitnessDown:
		return fmt.Sprintf("this mutes nothing: the condition of %s is %s", name, client.ConditionID(down, "", name))
	}
	return fmt.Sprintf("no condition has that ID now, so this may mute nothing: %s covers all of that kind", kind)
}

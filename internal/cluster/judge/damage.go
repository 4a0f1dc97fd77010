// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"maps"
	"slices"

	"tandem/client"
	"tandem/internal/cluster/condition"
)

// damageRule raises a condition for each damaged copy of a VM's data, or of data that no VM has.
func damageRule(vm string, damage []client.Damage) (list []condition.Finding) {
	for _, d := range damage {
		f := condition.Finding{Kind: condition.DataDamaged, Subject: d.Where + ":" + d.Name, Summary: d.Summary(), Evidence: d.Evidence(),
			Values: map[string]string{"name": d.Name, "place": d.Where}}
		switch {
		case vm == "":
			f.Kind = condition.LeftoverDamaged
		case d.Repaired:
			f.Kind = condition.DataRepaired
		case d.Kind == client.SnapshotData:
			f.Variant = condition.DamagedSnapshot
		case d.Kind == client.StoreData:
			f.Variant = condition.DamagedOnStore
		}
		list = append(list, f)
	}
	return list
}

// uncheckedRule finds the disks whose stores can't keep their checksums.
func (sv Survey) uncheckedRule() (list []condition.Finding) {
	for _, host := range slices.Sorted(maps.Keys(sv.reports)) {
		unchecked := sv.reports[host].Unchecked
		for _, export := range slices.Sorted(maps.Keys(unchecked)) {
			list = append(list, condition.Finding{Kind: condition.StoreUnchecked, Subject: export, Summary: "the disk " + export + " has no checksums", Evidence: unchecked[export]})
		}
	}
	return list
}

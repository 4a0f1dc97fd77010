// SPDX-License-Identifier: Apache-2.0

package health

import (
	"fmt"
	"maps"
	"slices"

	"tandem/client"
	"tandem/internal/cluster/probe"
)

// maxDamaged bounds the damaged disks that a host reports for one store.
const maxDamaged = 32

// storeDamage returns the damage that the stores have last reported, and why some of their disks have no checksums.
func (ch *checker) storeDamage() (damage []client.Damage, unchecked map[string]string) {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	for _, store := range slices.Sorted(maps.Keys(ch.stores)) {
		list := ch.stores[store].Damaged
		for _, x := range list[:min(len(list), maxDamaged)] {
			export := fmt.Sprintf("%.128s", probe.OneLine(x.Export))
			if x.Damaged > 0 {
				damage = append(damage, client.Damage{Kind: client.StoreData, Name: export, Where: store, Sectors: x.Damaged, FirstByte: x.FirstByte})
			}
			if x.Unchecked != "" {
				if unchecked == nil {
					unchecked = map[string]string{}
				}
				unchecked[store+"/"+export] = probe.OneLine(x.Unchecked)
			}
		}
	}
	return damage, unchecked
}

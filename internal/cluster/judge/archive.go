// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"fmt"
	"time"

	"tandem/client"
	"tandem/internal/cluster/notify"
)

// archiveTroubles lists what is wrong with the archives of VMs.
func archiveTroubles(vms []client.VMInfo, now time.Time) (list []notify.Item) {
	unconfirmed := map[string]bool{}
	for _, i := range vms {
		a := i.Archive
		if a == nil || i.Deleted {
			continue
		}
		if a.Behind {
			list = append(list, notify.ItemOf(notify.ArchiveBehind, i.Name, client.Joined("the archive of "+i.Name+" is behind: "+a.Loss(now), a.Trouble), now))
		}
		if a.VerifyError != "" {
			list = append(list, notify.ItemOf(notify.ArchiveUnproven, i.Name, fmt.Sprintf("the rehearsal of a restore of %s failed: %s", i.Name, a.VerifyError), now))
		}
		if len(a.Risks) > 0 {
			list = append(list, notify.ItemOf(notify.ArchiveAtRisk, i.Name, "the archive of "+i.Name+" needs attention: "+a.RiskText(), now))
		}
		if !a.KeyConfirmed && !unconfirmed[a.Name] {
			unconfirmed[a.Name] = true
			list = append(list, notify.ItemOf(notify.ArchiveKey, a.Name, fmt.Sprintf("nothing can be restored from the archive %s without its key, and "+
				"only the cluster is known to have that: keep it elsewhere, and run tandem archive confirm %[1]s", a.Name), now))
		}
	}
	return list
}

// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/registry"
)

// hindranceRules find what tandem is doing to a running guest at an operator's request, if that may make the guest's checks fail.
func (ev *vmEvidence) hindranceRules(f Facts) (list []condition.Finding) {
	if !f.Primary.Alive {
		return nil
	}
	for n, card := range ev.cards {
		if card.Down {
			list = append(list, condition.Finding{Kind: condition.CardUnplugged, Subject: strconv.Itoa(n), Summary: fmt.Sprintf("the link of card %d is down", n),
				Values: map[string]string{"card": strconv.Itoa(n)}})
		}
	}
	if f.puttingBack {
		list = append(list, condition.Finding{Kind: condition.PuttingBack, Summary: "files are being put back"})
	}
	return list
}

// alwaysFull are the types of file systems that can't be written.
var alwaysFull = []string{"squashfs", "erofs", "cramfs", "romfs", "iso9660", "cd9660", "cdfs", "udf"}

// guestSpaceRule finds the guest's file systems that are filling up.
func guestSpaceRule(i *registry.VMInfo, f Facts) (list []condition.Finding) {
	for _, fs := range cmp.Or(i.Agent, &client.GuestInfo{}).FileSystems {
		_, was := f.noted.Since[client.ConditionID(condition.GuestLowSpace, i.Name, fs.MountPoint)]
		if isShort(float64(fs.Free), float64(fs.Total), was) && !slices.Contains(alwaysFull, strings.ToLower(fs.Type)) {
			list = append(list, condition.Finding{Kind: condition.GuestLowSpace, Subject: fs.MountPoint, Summary: "the guest is running out of space in " + fs.MountPoint,
				Evidence: fmt.Sprintf("%d of %d MiB are free", fs.Free>>20, fs.Total>>20)})
		}
	}
	return list
}

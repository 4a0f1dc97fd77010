// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"context"

	"tandem/internal/cluster/etcd"
)

// manyDisks is the number of disks from which a host's report comes close to etcd's largest request, which is 1.5 MiB.
const manyDisks = 4000

// warnOfManyDisks says so before the report gets too large to be stored. Disks of deleted VMs count too, so no limit on VMs prevents that.
func (sg *Storage) warnOfManyDisks(ctx context.Context, c *etcd.Client) {
	count := 0
	for _, files := range sg.storage.VMs {
		count += len(files.Disks)
	}
	if count > manyDisks && !sg.hasMany {
		sg.records.Event(ctx, c, "", "trouble", 0, "%s has more than %d replicated disks, and may be unable to report them to the cluster: "+
			"delete those that tandem disk list shows as unused", sg.records.Self(), manyDisks)
	}
	sg.hasMany = count > manyDisks
}

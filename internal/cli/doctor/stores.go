// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"net/netip"
	"strings"

	"tandem/internal/host/nbd"
	"tandem/internal/host/volume"
)

// stores finds the stores that serve VMs over a network without TLS. Such a store can't tell a VM from a stranger.
func (d *Doctor) stores(context.Context) (grade, found, remedy string) {
	fs := d.cluster.unchecked("the stores")
	for _, v := range d.cluster.vms {
		for _, disk := range volume.ParseAll(v.Spec.Disks) {
			_, _, host := nbd.Opens(disk.Address())
			ip, _ := netip.ParseAddr(host)
			if strings.HasPrefix(disk.Address(), "nbd://") && host != "localhost" && !ip.IsLoopback() {
				fs.add(gradeWarning, "give it --tls, as docs/data/shared-storage.md describes", "anybody who reaches the store on %s can read and delete its disks", host)
			}
		}
	}
	if len(fs) == 0 {
		return gradeOK, "no VM uses a store on the network without TLS", ""
	}
	return fs.merge()
}

// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"testing"

	"tandem/client"
)

func TestOpenStore(t *testing.T) {
	for disk, want := range map[client.Disk]string{"nbd://10.0.0.5/db": gradeWarning, "nbd://nas/db": gradeWarning, "nbd://127.0.0.1/db": gradeOK,
		"nbds://10.0.0.5/db?tls-certificates=/etc/x": gradeOK, "replicated:0123456789ab": gradeOK} {
		d := &Doctor{cluster: cluster{vms: []client.VMInfo{{VM: client.VM{Spec: client.Spec{Disks: []client.Disk{disk}}}}}}}
		if grade, found, _ := d.stores(t.Context()); grade != want {
			t.Errorf("%s is %s: %s", disk, grade, found)
		}
	}
}

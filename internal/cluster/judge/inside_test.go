// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
)

// A put-back keeps a guest from being reset, and its end begins the guest's start timeout.
func TestPutBackHinders(t *testing.T) {
	s := recordstest.ThreeCopies()
	s.VMs[0].Spec = vmspec.Parse(client.Spec{Service: 80, OnCheckFailure: vmspec.Reboot})
	s.Proofs = map[string]registry.Proof{}
	grace := func(kind client.TaskKind) registry.Grace {
		s.Tasks = []registry.Task{{Task: client.Task{Kind: kind, VM: "vm"}}}
		sv, i := SurveyOf(s, noon), registry.VMInfo{VM: s.VMs[0], Primary: &client.CopyInfo{Node: "a"}}
		sv.Describe(&i, FactsOf(s, i.VM, nil))
		s.Proofs["vm"], _ = sv.GraceOf(&i)
		return s.Proofs["vm"].Grace
	}
	if during, after := grace(client.TaskPutBack), grace(client.TaskSnapshotCopy); !during.Hindered || after.Hindered || !after.Since.Equal(noon) {
		t.Errorf("during it %+v, and after it %+v", during, after)
	}
}

// A file system warns below 10 % until it is back at 15 %, unless it can't be written.
func TestGuestSpace(t *testing.T) {
	warned := condition.Memory{Since: map[string]time.Time{client.ConditionID(condition.GuestLowSpace, "db", "/"): noon}}
	for _, c := range []struct {
		kind  string
		free  int64
		noted condition.Memory
		want  int
	}{{kind: "ext4", free: 9, want: 1}, {kind: "ext4", free: 12}, {"ext4", 12, warned, 1}, {"ext4", 15, warned, 0}, {kind: "squashfs"}, {kind: "CDFS"}} {
		i := registry.VMInfo{VM: registry.VM{Name: "db"}, Agent: &client.GuestInfo{FileSystems: []client.GuestFileSystem{{MountPoint: "/", Type: c.kind, Total: 100, Free: c.free}}}}
		if found := guestSpaceRule(&i, Facts{noted: c.noted}); len(found) != c.want {
			t.Errorf("%+v: %v", c, found)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"strings"
	"testing"

	"tandem/client"
)

// ft status and list show the progress of a resynchronization and name the host with the only
// current copy. create does not warn of that host, because a second copy is on its way.
func TestResyncIsShown(t *testing.T) {
	v := client.VMInfo{
		Health:       []client.Component{{Kind: client.KindDisk, Name: "db/0", State: client.Degraded}},
		DiskCopies:   []client.DiskCopy{{Host: "a", State: client.DiskCurrent}, {Host: "b", State: client.DiskSynchronizing, Done: 25 << 20, Total: 100 << 20}},
		SinglePoints: []client.SinglePoint{{Machine: "a", Roles: []string{"the only current copy"}, Temporary: true}},
	}
	v.Name = "db"
	var status, warnings strings.Builder
	describeHealth(&status, v)
	want := "health\tdisk 0: degraded\ndisk copy\ta: current\ndisk copy\tb: synchronizing [#####               ] 25 %\n" +
		"depends on\tone machine: a, which has the only current copy\n"
	if status.String() != want {
		t.Errorf("got\n%swant\n%s", &status, want)
	}
	if got, want := healthSummary(v), "resynchronizing b 25 %, depends on a"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if printSinglePoints(&warnings, v); warnings.Len() > 0 {
		t.Errorf("unexpected warning: %s", &warnings)
	}
}

// The list names a cause instead of its consequences, but never calls a VM with a failed component ok.
func TestHealthOfConsequences(t *testing.T) {
	disk := client.Component{Kind: client.KindDisk, Name: "db/0", State: client.Down, Cause: "host a"}
	host := client.Component{Kind: client.KindHost, Name: "a", State: client.Down}
	for want, health := range map[string][]client.Component{"disk db/0 down": {disk}, "host a down": {disk, host}} {
		if got := healthSummary(client.VMInfo{Health: health}); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	v := client.VMInfo{Health: []client.Component{disk}, SinglePoints: []client.SinglePoint{{Machine: "c"}}}
	if got := healthSummary(v); got != "disk db/0 down, depends on c" {
		t.Errorf("beside a single point of failure, the list says %q", got)
	}
}

// SPDX-License-Identifier: Apache-2.0

package audit

import (
	"slices"
	"testing"

	"tandem/client"
)

// A request reads as its command, and keeps all its other arguments. A value can't choose the command.
func TestCommandOf(t *testing.T) {
	table := slices.Concat(Variants, Commands{{"POST /v1/cluster/continue", "", "cluster dead"}, {"POST /v1/vms/{name}/snapshots/{snapshot}/restore", "", "snapshot restore"}})
	for request, want := range map[string]string{
		`POST /v1/cluster/dead dry_run=true off="[a]"`:    `cluster dead --dry-run (off="[a]")`,
		`POST /v1/cluster/continue off="[a w]"`:           `cluster dead (off="[a w]")`,
		"PATCH /v1/vms/db power=false":                    "stop db",
		"PATCH /v1/vms/db ft=false power=true":            "start db (ft=false)",
		`PATCH /v1/vms/db image="x power=true y" ft=true`: `ft enable db (image="x power=true y")`,
		`PATCH /v1/vms/db image="x\" power=true y"`:       `set db (image="x\" power=true y")`,
		`PATCH /v1/vms/db image="cut power=true`:          `set db (image="cut power=true)`,
		"PATCH /v1/nodes/a evacuation=force":              "cluster evacuate a --force",
		"POST /v1/vms/db/snapshots/20270104/restore":      "snapshot restore db 20270104",
		"PATCH /v1/nodes/a cordoned=true":                 "",
		"PATCH /v1/vms/db escaped=* key=*":                "set db (key=*)",
		"POST /v1/session":                                "",
		"POST /v1/vms/db/nothing":                         "",
		"":                                                "",
	} {
		if got := table.Of(request); got != want {
			t.Errorf("%s reads as %q, want %q", request, got, want)
		}
	}
}

// A VM's trail begins with the request that has made it from another VM or from a file.
func TestTrailOfNewVM(t *testing.T) {
	for request, want := range map[string]bool{
		"POST /v1/vms/old/clone name=db start=true": true,
		"POST /v1/snapshots/import name=db":         true,
		"POST /v1/vms/old/rewind as=db":             true,
		"POST /v1/vms/old/clone name=db2":           false,
		"POST /v1/vms/old/secrets name=db":          false,
	} {
		if got := matches(client.AuditQuery{VM: "db"}, client.AuditEntry{VM: "old", Request: request}); got != want {
			t.Errorf("%s is in the trail of db: %v", request, got)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package api

import (
	"net/http/httptest"
	"strings"
	"testing"

	"tandem/internal/cluster/audit"
)

// The audit trail never shows another command than the one that a request carries out or asks for.
func TestAuditedCommandIsTrue(t *testing.T) {
	for _, c := range []struct{ name, method, target, body, wrong string }{
		{"control", "PATCH", "/v1/vms/db", `{"power":false}`, "start db"},
		{"a query that the route ignores", "PATCH", "/v1/nodes/a?evacuation=evacuate", `{"cordoned":false}`, "cluster evacuate"},
		{"a body that the route ignores", "DELETE", "/v1/nodes/a", `{"revoke":"yes"}`, "cluster certificates revoke"},
		{"a stop that was denied is recorded without its body", "PATCH", "/v1/vms/db", "", "set db"},
	} {
		request, _ := summarize(httptest.NewRequest(c.method, c.target, nil), []byte(c.body))
		if got := audit.Variants.Of(request); strings.HasPrefix(got, c.wrong) {
			t.Errorf("%s: %s %s %s is shown as %q", c.name, c.method, c.target, c.body, got)
		}
	}
}

// The trail has the values of switches, also in a query and among a VM's settings.
func TestAuditShowsSwitches(t *testing.T) {
	for _, c := range []struct{ method, target, body, want string }{
		{"DELETE", "/v1/vms/db?disks=delete", "", "DELETE /v1/vms/db disks=delete"},
		{"PATCH", "/v1/vms/db", `{"cpus":2,"memory":335544320}`, "PATCH /v1/vms/db cpus=2 memory=335544320"},
		{"PATCH", "/v1/vms/db", `{"settings":{"allow":["tcp:22"],"backups":2,"checks":["tcp:6379,send=AUTH secret"]}}`, `PATCH /v1/vms/db settings="allow:[tcp:22] backups:2 checks"`},
		{"PATCH", "/v1/vms/db", `{"settings":{"deletion_protection":false}}`, "PATCH /v1/vms/db settings=deletion_protection:false"},
	} {
		if got, _ := summarize(httptest.NewRequest(c.method, c.target, nil), []byte(c.body)); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

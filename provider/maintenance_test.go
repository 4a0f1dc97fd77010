// SPDX-License-Identifier: Apache-2.0

package main

import (
	"testing"

	"github.com/hashicorp/terraform-plugin-framework/providerserver"
	"github.com/hashicorp/terraform-plugin-go/tfprotov6"

	"tandem/client"
)

// An apply ends only when the host is safe to switch off.
func TestMaintenanceWaits(t *testing.T) {
	states := []client.Maintenance{client.MaintenanceEntering, client.MaintenanceReady}
	d := &daemon{answer: func(request string) (any, error) {
		if request != "GET /v1/nodes" {
			return nil, nil
		}
		var n client.NodeInfo
		n.Name, n.Maintenance, states = "a", states[0], states[1:]
		return []client.NodeInfo{n}, nil
	}}
	server, config := providerserver.NewProtocol6(tandemProvider{client: client.NewClientOver(d)})(), object(t, `{"host": "a"}`, "")
	resp, err := server.ApplyResourceChange(t.Context(), &tfprotov6.ApplyResourceChangeRequest{TypeName: "tandem_maintenance", PriorState: absent, Config: config, PlannedState: config})
	if err != nil {
		t.Fatal(err)
	}
	if text := said(resp.Diagnostics); text != "" || len(states) > 0 {
		t.Errorf("the apply has ended before the states %q, and says %q", states, text)
	}
}

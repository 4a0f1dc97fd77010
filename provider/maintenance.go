// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/planmodifier"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/stringplanmodifier"
	"github.com/hashicorp/terraform-plugin-framework/tfsdk"

	"tandem/client"
)

// maintenanceResource keeps a host evacuated for as long as it exists.
type maintenanceResource struct{ client *client.Client }

func (maintenanceResource) Metadata(_ context.Context, _ resource.MetadataRequest, resp *resource.MetadataResponse) {
	resp.TypeName = "tandem_maintenance"
}

func (maintenanceResource) Schema(_ context.Context, _ resource.SchemaRequest, resp *resource.SchemaResponse) {
	resp.Schema = schema.Schema{Description: "Evacuates a host, as tandem cluster evacuate does. Destroying it puts the host back into service.", Attributes: map[string]schema.Attribute{
		"host":  schema.StringAttribute{Required: true, PlanModifiers: []planmodifier.String{stringplanmodifier.RequiresReplace()}},
		"force": schema.BoolAttribute{Optional: true, Description: "Proceed even if VMs lose their protection, which they do with two servers."},
		"state": schema.StringAttribute{Computed: true, Description: "entering, or ready once the host is safe to switch off. An apply waits for that."},
	}}
}

// stateOf is empty for a host that is in service.
func (r maintenanceResource) stateOf(ctx context.Context, host string) (client.Maintenance, error) {
	nodes, err := r.client.Nodes(ctx)
	if at := slices.IndexFunc(nodes, func(n client.NodeInfo) bool { return n.Name == host }); at >= 0 {
		return nodes[at].Maintenance, nil
	}
	return "", err
}

func (r maintenanceResource) Read(ctx context.Context, req resource.ReadRequest, resp *resource.ReadResponse) {
	switch state, err := r.stateOf(ctx, valuesOf(ctx, req.State, &resp.Diagnostics).text("host")); {
	case !report(&resp.Diagnostics, "Cannot read the hosts", err):
	case state == "":
		resp.State.RemoveResource(ctx)
	default:
		values{"state": textValue(string(state))}.save(ctx, &resp.State, &resp.Diagnostics)
	}
}

func (r maintenanceResource) Create(ctx context.Context, req resource.CreateRequest, resp *resource.CreateResponse) {
	r.evacuate(ctx, req.Plan, &resp.State, &resp.Diagnostics)
}

func (r maintenanceResource) Update(ctx context.Context, req resource.UpdateRequest, resp *resource.UpdateResponse) {
	r.evacuate(ctx, req.Plan, &resp.State, &resp.Diagnostics)
}

func (r maintenanceResource) evacuate(ctx context.Context, plan tfsdk.Plan, state *tfsdk.State, diags *diag.Diagnostics) {
	v, how := valuesOf(ctx, plan, diags), "evacuate"
	if v.is("force") {
		how = "force"
	}
	if !report(diags, "Cannot evacuate the host", r.client.ChangeNode(ctx, v.text("host"), client.NodeChange{Evacuation: &how})) {
		return
	}
	v["state"] = textValue(string(client.MaintenanceEntering))
	v.save(ctx, state, diags) // the host is in maintenance, whatever happens next
	if report(diags, "The host is not safe to switch off", r.waitReady(ctx, v.text("host"))) {
		values{"state": textValue(string(client.MaintenanceReady))}.save(ctx, state, diags)
	}
}

// evacuationTime is how long the copies may take to leave a host.
const evacuationTime = 30 * time.Minute

func (r maintenanceResource) waitReady(ctx context.Context, host string) error {
	for end := time.Now().Add(evacuationTime); time.Now().Before(end); time.Sleep(retryPause) {
		if state, err := r.stateOf(ctx, host); err != nil || state == client.MaintenanceReady {
			return err
		}
	}
	return fmt.Errorf("it is still needed after %v: tandem status says why", evacuationTime)
}

func (r maintenanceResource) Delete(ctx context.Context, req resource.DeleteRequest, resp *resource.DeleteResponse) {
	err := r.client.ChangeNode(ctx, valuesOf(ctx, req.State, &resp.Diagnostics).text("host"), client.NodeChange{Evacuation: new("")})
	if !client.NoSuch("node").Is(err) {
		report(&resp.Diagnostics, "Cannot put the host back into service", err)
	}
}

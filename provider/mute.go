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

// muteResource is a mute with an end. One that ends with its condition could not be kept as it is configured.
type muteResource struct{ client *client.Client }

func (muteResource) Metadata(_ context.Context, _ resource.MetadataRequest, resp *resource.MetadataResponse) {
	resp.TypeName = "tandem_mute"
}

func (muteResource) Schema(_ context.Context, _ resource.SchemaRequest, resp *resource.SchemaResponse) {
	resp.Schema = schema.Schema{Description: "Keeps one condition out of the exit status and the messages, as tandem mute does.", Attributes: map[string]schema.Attribute{
		"condition": schema.StringAttribute{Required: true, Description: "The condition's ID, such as witness-down:w.", PlanModifiers: []planmodifier.String{stringplanmodifier.RequiresReplace()}},
		"reason":    schema.StringAttribute{Required: true},
		"until":     schema.StringAttribute{Required: true, Description: "When the mute ends, such as 2030-01-31T06:00:00Z. After that the resource does nothing."},
	}}
}

// timeLeft is not positive for a mute that has ended.
func timeLeft(v values) (time.Duration, error) {
	until, err := time.Parse(time.RFC3339, v.text("until"))
	if err != nil {
		return 0, fmt.Errorf("until = %.40q: write a time such as 2030-01-31T06:00:00Z", v.text("until"))
	}
	return time.Until(until).Truncate(time.Second), nil
}

func (muteResource) ValidateConfig(ctx context.Context, req resource.ValidateConfigRequest, resp *resource.ValidateConfigResponse) {
	if req.Config.Raw.IsFullyKnown() {
		_, err := timeLeft(valuesOf(ctx, req.Config, &resp.Diagnostics))
		report(&resp.Diagnostics, "Invalid mute", err)
	}
}

func (r muteResource) Read(ctx context.Context, req resource.ReadRequest, resp *resource.ReadResponse) {
	was := valuesOf(ctx, req.State, &resp.Diagnostics)
	list, err := r.client.Mutes(ctx)
	left, _ := timeLeft(was) // it has been validated
	exists := slices.ContainsFunc(list, func(m client.Mute) bool { return m.Condition == was.text("condition") })
	if report(&resp.Diagnostics, "Cannot read the mutes", err) && !exists && left > 0 {
		resp.State.RemoveResource(ctx)
	}
}

func (r muteResource) Create(ctx context.Context, req resource.CreateRequest, resp *resource.CreateResponse) {
	r.put(ctx, req.Plan, &resp.State, &resp.Diagnostics)
}

func (r muteResource) Update(ctx context.Context, req resource.UpdateRequest, resp *resource.UpdateResponse) {
	r.put(ctx, req.Plan, &resp.State, &resp.Diagnostics)
}

func (r muteResource) put(ctx context.Context, plan tfsdk.Plan, state *tfsdk.State, diags *diag.Diagnostics) {
	v := valuesOf(ctx, plan, diags)
	left, err := timeLeft(v)
	switch {
	case err != nil:
	case left > 0:
		_, err = r.client.Mute(ctx, v.text("condition"), client.MuteRequest{Reason: v.text("reason"), Seconds: int64(left / time.Second)})
	default:
		err = r.unmute(ctx, v)
	}
	if report(diags, "Cannot mute the condition", err) {
		state.Raw = plan.Raw
	}
}

func (r muteResource) Delete(ctx context.Context, req resource.DeleteRequest, resp *resource.DeleteResponse) {
	report(&resp.Diagnostics, "Cannot end the mute", r.unmute(ctx, valuesOf(ctx, req.State, &resp.Diagnostics)))
}

func (r muteResource) unmute(ctx context.Context, v values) error {
	if err := r.client.Unmute(ctx, v.text("condition")); !client.NoSuch("mute").Is(err) {
		return err
	}
	return nil
}

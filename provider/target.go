// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/planmodifier"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/stringplanmodifier"
	"github.com/hashicorp/terraform-plugin-framework/tfsdk"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"tandem/client"
)

// targetResource is the resource tandem_notification_target.
type targetResource struct{ client *client.Client }

func (targetResource) Metadata(_ context.Context, _ resource.MetadataRequest, resp *resource.MetadataResponse) {
	resp.TypeName = "tandem_notification_target"
}

func (targetResource) Schema(_ context.Context, _ resource.SchemaRequest, resp *resource.SchemaResponse) {
	resp.Schema = schema.Schema{Description: "A webhook or mail recipients that the cluster notifies, or an address that gets its heartbeat.", Attributes: map[string]schema.Attribute{
		"name":     schema.StringAttribute{Required: true, PlanModifiers: []planmodifier.String{stringplanmodifier.RequiresReplace()}},
		"webhook":  schema.StringAttribute{Optional: true, Sensitive: true, Description: "The URL that gets each message. For a self-hosted service, end it with #format=slack, teams, discord or ntfy."},
		"smtp":     schema.StringAttribute{Optional: true, Description: "The mail server: smtp://[USER@]HOST[:PORT], or smtps://."},
		"password": schema.StringAttribute{Optional: true, Sensitive: true, Description: "The password of the mail server's user."},
		"from":     schema.StringAttribute{Optional: true, Description: "The sender. Default: the first recipient."},
		"to":       schema.ListAttribute{Optional: true, ElementType: types.StringType, Description: "The recipients."},

		"remind":         schema.StringAttribute{Optional: true, Description: "Repeat the open problems after this time without a message, such as 4h. Default: never."},
		"monthly_report": schema.BoolAttribute{Optional: true, Description: "Send the report of each month that has ended."},
		"heartbeat":      schema.StringAttribute{Optional: true, Sensitive: true, Description: "The URL that the cluster requests for as long as it works."},
		"every":          schema.StringAttribute{Optional: true, Description: "The period of the heartbeat. Default: 1m."},
	}}
}

// targetOf counts a period that is not valid as not given. ValidateConfig has refused it by then.
func targetOf(v values) client.NotifyTarget {
	seconds := func(name string) int64 {
		d, _ := durationOf(v, name)
		return int64(math.Ceil(d.Seconds()))
	}
	return client.NotifyTarget{Name: v.text("name"), Webhook: v.text("webhook"), SMTP: v.text("smtp"), Password: v.text("password"), From: v.text("from"), To: v.texts("to"),
		RemindSeconds: seconds("remind"), MonthlyReport: v.is("monthly_report"), Heartbeat: v.text("heartbeat"), EverySeconds: seconds("every")}
}

// periodValue returns null for no period.
func periodValue(seconds int64) types.String {
	if seconds == 0 {
		return types.StringNull()
	}
	return types.StringValue((time.Duration(seconds) * time.Second).String())
}

func (targetResource) ValidateConfig(ctx context.Context, req resource.ValidateConfigRequest, resp *resource.ValidateConfigResponse) {
	if req.Config.Raw.IsFullyKnown() {
		v := valuesOf(ctx, req.Config, &resp.Diagnostics)
		_, errRemind := durationOf(v, "remind")
		_, errEvery := durationOf(v, "every")
		report(&resp.Diagnostics, "Invalid notification target", cmp.Or(errRemind, errEvery, targetOf(v).Check()))
	}
}

func (r targetResource) find(ctx context.Context, name string) (*client.NotificationTarget, error) {
	list, err := r.client.NotificationTargets(ctx)
	if i := slices.IndexFunc(list, func(t client.NotificationTarget) bool { return t.Name == name }); i >= 0 {
		return &list[i], nil
	}
	return nil, err
}

// Read drops the secrets of a target that was changed. The API does not reveal them, so the next apply sets them again.
func (r targetResource) Read(ctx context.Context, req resource.ReadRequest, resp *resource.ReadResponse) {
	was := targetOf(valuesOf(ctx, req.State, &resp.Diagnostics))
	switch is, err := r.find(ctx, was.Name); {
	case !report(&resp.Diagnostics, "Cannot read the notification targets", err):
	case is == nil:
		resp.State.RemoveResource(ctx)
	case is.Digest != was.Digest():
		now := values{"smtp": textValue(is.SMTP), "from": textValue(is.From), "to": listValue(is.To), "webhook": textValue(""), "password": textValue(""),
			"heartbeat": textValue(""), "every": periodValue(is.EverySeconds), "remind": periodValue(is.RemindSeconds), "monthly_report": types.BoolNull()}
		if is.MonthlyReport {
			now["monthly_report"] = types.BoolValue(true)
		}
		now.save(ctx, &resp.State, &resp.Diagnostics)
	}
}

func (r targetResource) Create(ctx context.Context, req resource.CreateRequest, resp *resource.CreateResponse) {
	t := targetOf(valuesOf(ctx, req.Plan, &resp.Diagnostics))
	is, err := r.find(ctx, t.Name)
	if is != nil && is.Digest != t.Digest() {
		err = fmt.Errorf("the cluster already has a target %s: import it by its name, or choose another name", t.Name)
	}
	if report(&resp.Diagnostics, "Cannot create the notification target", err) {
		r.put(ctx, req.Plan, &resp.State, &resp.Diagnostics)
	}
}

func (r targetResource) Update(ctx context.Context, req resource.UpdateRequest, resp *resource.UpdateResponse) {
	r.put(ctx, req.Plan, &resp.State, &resp.Diagnostics)
}

func (r targetResource) put(ctx context.Context, plan tfsdk.Plan, state *tfsdk.State, diags *diag.Diagnostics) {
	if report(diags, "Cannot set the notification target", r.client.SetNotificationTarget(ctx, targetOf(valuesOf(ctx, plan, diags)))) {
		state.Raw = plan.Raw
	}
}

func (r targetResource) Delete(ctx context.Context, req resource.DeleteRequest, resp *resource.DeleteResponse) {
	err := r.client.RemoveNotificationTarget(ctx, valuesOf(ctx, req.State, &resp.Diagnostics).text("name"))
	if !client.NoSuch("notification target").Is(err) {
		report(&resp.Diagnostics, "Cannot remove the notification target", err)
	}
}

func (targetResource) ImportState(ctx context.Context, req resource.ImportStateRequest, resp *resource.ImportStateResponse) {
	resource.ImportStatePassthroughID(ctx, path.Root("name"), req, resp)
}

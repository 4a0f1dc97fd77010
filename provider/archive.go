// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"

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

// archiveResource is the resource tandem_archive.
type archiveResource struct{ client *client.Client }

func (archiveResource) Metadata(_ context.Context, _ resource.MetadataRequest, resp *resource.MetadataResponse) {
	resp.TypeName = "tandem_archive"
}

func (archiveResource) Schema(_ context.Context, _ resource.SchemaRequest, resp *resource.SchemaResponse) {
	replaces := []planmodifier.String{stringplanmodifier.RequiresReplace()}
	resp.Schema = schema.Schema{Description: "A directory or an S3 bucket that keeps the history of VMs. Destroying the resource deletes none of that.", Attributes: map[string]schema.Attribute{
		"name":        schema.StringAttribute{Required: true, PlanModifiers: replaces},
		"address":     schema.StringAttribute{Required: true, PlanModifiers: replaces, Description: "s3://BUCKET/PREFIX[?endpoint=URL][&region=NAME], or the absolute path of a directory."},
		"access_key":  schema.StringAttribute{Optional: true, Description: "The ID of the access key for S3."},
		"secret_key":  schema.StringAttribute{Optional: true, Sensitive: true, Description: "Its secret."},
		"key":         schema.StringAttribute{Optional: true, Sensitive: true, Description: "Your copy of the key that encrypts the archive. Giving it confirms that it is kept outside the cluster."},
		"append_only": schema.BoolAttribute{Optional: true, Description: "The cluster never deletes from the archive."},
		"new_key": schema.StringAttribute{Computed: true, Sensitive: true, PlanModifiers: []planmodifier.String{stringplanmodifier.UseStateForUnknown()},
			Description: "The key that was made because none was given. Keep it elsewhere, and then set key."},
	}}
}

func (r archiveResource) Read(ctx context.Context, req resource.ReadRequest, resp *resource.ReadResponse) {
	was := valuesOf(ctx, req.State, &resp.Diagnostics)
	list, err := r.client.Archives(ctx)
	switch i := slices.IndexFunc(list, func(a client.Archive) bool { return a.Name == was.text("name") }); {
	case !report(&resp.Diagnostics, "Cannot read the archives", err):
	case i < 0:
		resp.State.RemoveResource(ctx)
	default:
		now := values{"address": textValue(cmp.Or(list[i].Address, was.text("address"))), "new_key": types.StringValue(was.text("new_key"))}
		if list[i].AppendOnly != was.is("append_only") {
			now["append_only"] = types.BoolValue(list[i].AppendOnly)
		}
		now.save(ctx, &resp.State, &resp.Diagnostics)
	}
}

func (r archiveResource) Create(ctx context.Context, req resource.CreateRequest, resp *resource.CreateResponse) {
	if added, ok := r.put(ctx, req.Plan, &resp.State, &resp.Diagnostics); ok {
		values{"new_key": types.StringValue(added.Key)}.save(ctx, &resp.State, &resp.Diagnostics)
	}
}

func (r archiveResource) Update(ctx context.Context, req resource.UpdateRequest, resp *resource.UpdateResponse) {
	r.put(ctx, req.Plan, &resp.State, &resp.Diagnostics)
}

func (r archiveResource) put(ctx context.Context, plan tfsdk.Plan, state *tfsdk.State, diags *diag.Diagnostics) (added client.Archive, ok bool) {
	v := valuesOf(ctx, plan, diags)
	added, err := r.client.AddArchive(ctx, client.ArchiveRequest{Name: v.text("name"), Address: v.text("address"), AccessKey: v.text("access_key"),
		SecretKey: v.text("secret_key"), Key: v.text("key"), AppendOnly: v.is("append_only")})
	if ok = report(diags, "Cannot set the archive", err); ok {
		state.Raw = plan.Raw
	}
	return added, ok
}

func (r archiveResource) Delete(ctx context.Context, req resource.DeleteRequest, resp *resource.DeleteResponse) {
	err := r.client.RemoveArchive(ctx, valuesOf(ctx, req.State, &resp.Diagnostics).text("name"))
	if client.NeedsConfirmation.Is(err) {
		err = fmt.Errorf("%w by applying the attribute key first", err)
	}
	if !client.Missing(err) {
		report(&resp.Diagnostics, "Cannot remove the archive", err)
	}
}

func (archiveResource) ImportState(ctx context.Context, req resource.ImportStateRequest, resp *resource.ImportStateResponse) {
	resource.ImportStatePassthroughID(ctx, path.Root("name"), req, resp)
}

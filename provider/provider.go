// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/datasource"
	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/provider"
	"github.com/hashicorp/terraform-plugin-framework/provider/schema"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"tandem/client"
)

// tandemProvider connects the resources and data sources to one cluster.
type tandemProvider struct {
	hosts  *transport
	client *client.Client
}

func newProvider() provider.Provider {
	hosts := new(transport)
	return tandemProvider{hosts, client.NewClientOver(hosts)}
}

func (tandemProvider) Metadata(_ context.Context, _ provider.MetadataRequest, resp *provider.MetadataResponse) {
	resp.TypeName = "tandem"
}

func (tandemProvider) Schema(_ context.Context, _ provider.SchemaRequest, resp *provider.SchemaResponse) {
	resp.Schema.Attributes = map[string]schema.Attribute{
		"endpoints": schema.ListAttribute{Optional: true, ElementType: types.StringType,
			Description: "The hosts' APIs, such as https://10.0.0.1:7380. If one fails, the next is asked. Default: TANDEM_ENDPOINTS, separated by commas."},
		"token": schema.StringAttribute{Optional: true, Sensitive: true, Description: "A token from tandem cluster token create. Default: TANDEM_TOKEN."},
		"ca_certificate": schema.StringAttribute{Optional: true,
			Description: "The cluster's CA, in PEM. Default: the file that TANDEM_CA names, or else the CAs that this machine trusts."},
	}
}

func (p tandemProvider) Configure(ctx context.Context, req provider.ConfigureRequest, resp *provider.ConfigureResponse) {
	if !req.Config.Raw.IsFullyKnown() {
		return // a plan that only creates needs no cluster, and the transport refuses anything else
	}
	if config := valuesOf(ctx, req.Config, &resp.Diagnostics); config != nil {
		report(&resp.Diagnostics, "Cannot configure the provider", p.connect(config))
	}
}

func (p tandemProvider) connect(config values) (err error) {
	endpoints := config.texts("endpoints")
	if len(endpoints) == 0 {
		endpoints = strings.Fields(strings.ReplaceAll(os.Getenv("TANDEM_ENDPOINTS"), ",", " "))
	}
	token := strings.TrimSpace(cmp.Or(config.text("token"), os.Getenv("TANDEM_TOKEN")))
	if token == "" {
		return errors.New("there is no token: create one with 'tandem cluster token create --role admin', and put it into TANDEM_TOKEN")
	}
	ca := []byte(config.text("ca_certificate"))
	if file := os.Getenv("TANDEM_CA"); len(ca) == 0 && file != "" {
		if ca, err = os.ReadFile(file); err != nil {
			return fmt.Errorf("TANDEM_CA: %w; name a copy of %s", err, caFile)
		}
	}
	return p.hosts.configure(endpoints, token, ca)
}

func (p tandemProvider) Resources(context.Context) []func() resource.Resource {
	return []func() resource.Resource{
		func() resource.Resource { return vmResource{p.client} },
		func() resource.Resource { return targetResource{p.client} },
		func() resource.Resource { return archiveResource{p.client} },
		func() resource.Resource { return muteResource{p.client} },
		func() resource.Resource { return maintenanceResource{p.client} },
	}
}

func (p tandemProvider) DataSources(context.Context) []func() datasource.DataSource {
	return []func() datasource.DataSource{
		func() datasource.DataSource { return hostsSource{p.client} },
		func() datasource.DataSource { return imagesSource{p.client} },
		func() datasource.DataSource { return vmSource{p.client} },
	}
}

// report adds an error, if there is one, and returns whether there was none.
func report(to *diag.Diagnostics, summary string, err error) (ok bool) {
	if err != nil {
		to.AddError(summary, err.Error())
	}
	return err == nil
}

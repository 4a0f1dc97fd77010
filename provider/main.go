// SPDX-License-Identifier: Apache-2.0

// Command terraform-provider-tandem lets OpenTofu and Terraform manage the VMs of a tandem cluster through
// its HTTP API. docs/run/automation.md is its manual.
//
// The settings of tandem_vm are generated from vmspec.Settings, so a new setting needs no change here.
//
// # Why does the provider import the main module?
//
// It talks to the cluster through client, but its attributes are generated from vmspec.Settings, and it asks vmspec
// which changes need the VM to be off. So a new setting needs no work in the provider, and the two never disagree.
// vmspec knows the hardware's limits from internal/machine/catalog, so the provider compiles no emulator.
package main

import (
	"context"
	"log"

	"github.com/hashicorp/terraform-plugin-framework/providerserver"
)

// address is the provider's source in a configuration. It names no real host, because the provider is installed from a file.
const address = "tandem.internal/tandem/tandem"

func main() {
	if err := providerserver.Serve(context.Background(), newProvider, providerserver.ServeOpts{Address: address}); err != nil {
		log.Fatal(err)
	}
}

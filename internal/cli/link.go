// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/host/control"
)

func linkCommand() *cobra.Command {
	var card uint8
	c := asking("link VM up|down", "Take the link of a VM's network card down, or bring it up", 2, 2, "a VM, and up or down",
		func(ctx context.Context, _ *cobra.Command, a *asks, list []string) error {
			state := list[1]
			if state != "up" && state != "down" {
				return usageError{fmt.Errorf("%.40q is not a state of a link: give up or down", state)}
			}
			if own := ownControl(list[0]); own != nil {
				return withoutURL(own.Do(control.SetLink{Card: int(card), Down: state == "down"}))
			}
			return a.client().SetLink(ctx, list[0], client.LinkRequest{Card: int(card), Down: state == "down"})
		})
	c.Long = "To the guest, a link that is down looks like a pulled cable. It stays down through failovers and reboots,\n" +
		"and in a cluster also when the VM is started again.\n\n" + vmHelp + " A tandem run must have booted through firmware."
	c.Example = "  tandem link web down\n  tandem link firewall up --card 1"
	c.Flags().Uint8Var(&card, "card", 0, "the network card, numbered from 0 in the order of --network")
	return c
}

// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"github.com/spf13/cobra"

	"tandem/internal/cluster/tunnel"
	"tandem/internal/host/confine"
)

// tunnelCommand is the process that a daemon starts for the packets of routed guests: see package tunnel.
func tunnelCommand() *cobra.Command {
	var sandbox confineFlag
	c := &cobra.Command{Use: "tunnel", Short: "Pass the packets of routed guests to the other servers", Args: args(0, 0, "no arguments"), Hidden: true,
		RunE: func(c *cobra.Command, _ []string) error {
			if err := sandbox.check(); err != nil {
				return err
			}
			server, err := tunnel.Inherit()
			if err != nil {
				return err
			}
			if err := sandbox.enter(confine.Needs{Isolated: true}); err != nil {
				return err
			}
			return server.Run(c.Context())
		}}
	sandbox.add(c.Flags())
	return c
}

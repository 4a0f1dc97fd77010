// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"tandem/client"
)

// keepingUnset returns a context whose request keeps the stored value of each flag that was left out. fields has the API's name for each flag.
func keepingUnset(ctx context.Context, c *cobra.Command, fields map[string]string) context.Context {
	var kept []string
	for flag, field := range fields {
		if !c.Flags().Changed(flag) {
			kept = append(kept, field)
		}
	}
	slices.Sort(kept)
	return client.Keeping(ctx, kept...)
}

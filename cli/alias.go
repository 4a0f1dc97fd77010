// SPDX-License-Identifier: Apache-2.0

package cli

import "github.com/spf13/pflag"

// aliasFlag lets users write --alias for the flag --name. Help lists the flag only under its name,
// so its usage text should mention the alias.
func aliasFlag(flags *pflag.FlagSet, alias, name string) {
	previous := flags.GetNormalizeFunc()
	flags.SetNormalizeFunc(func(f *pflag.FlagSet, typed string) pflag.NormalizedName {
		if typed == alias {
			typed = name
		}
		return previous(f, typed)
	})
}

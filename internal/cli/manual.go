// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"tandem/internal/cluster/manual"
	"tandem/internal/host"
)

func manualCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "manual DIRECTORY",
		Short:   "Write the manual as web pages with a search, which need no internet",
		Long:    "The dashboard of each host serves the same pages at /manual/.",
		Example: "  tandem manual /srv/www/tandem",
		Args:    args(1, 1, "a directory for the pages"),
		RunE: func(c *cobra.Command, list []string) error {
			if names, _ := os.ReadDir(list[0]); len(names) > 0 {
				return fmt.Errorf("%s is not empty: name a new or empty directory", list[0])
			}
			site, err := manual.Site()
			if err != nil {
				return err
			}
			for name, content := range site {
				file := filepath.Join(list[0], name)
				if err := cmp.Or(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, content, 0o644)); err != nil {
					return fmt.Errorf("write %s: %w; name a directory that you can write to", file, host.Why(err))
				}
			}
			_, err = fmt.Fprintf(c.OutOrStdout(), "open %s in a browser\n", filepath.Join(list[0], "index.html"))
			return err
		},
	}
}

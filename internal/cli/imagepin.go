// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"tandem/client"
)

func imagePinCommand() *cobra.Command {
	var q client.PinRequest
	c := asking("pin VM", "Make a VM of the cluster boot the current version of its image or kernel", 1, 1, "the name of a VM",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) (err error) {
			if strings.ContainsRune(q.Image, '/') {
				if q.Image, err = filepath.Abs(q.Image); err != nil {
					return err
				}
			}
			began := time.Now()
			if err := a.client().PinVM(ctx, list[0], q); err != nil {
				return err
			}
			printWarnings(ctx, c.ErrOrStderr(), a.client(), list[0], began)
			v, err := a.client().VM(ctx, list[0])
			if err != nil {
				return err
			}
			return a.print(c.OutOrStdout(), v, func(w io.Writer) {
				fmt.Fprintf(w, "%s boots these files from its next start; its disks are unchanged\n", v.Name)
			})
		})
	c.Long = "A VM boots the kernel and initrd that it was created with, even if its image is rebuilt or deleted.\n" +
		"This command looks for its image, --kernel, --initrd and --firmware again, and copies them to all hosts.\n" +
		"They are used from the next tandem start on. The VM's disks are not changed, so it gets neither the new\n" +
		"kernel's modules nor another version of a container's program."
	c.Example = "  tandem image pin db\n  tandem image pin db --image db-2"
	c.Flags().StringVar(&q.Image, "image", "", "boot this image instead of the one that the VM names")
	return c
}

// printWarnings prints the warnings that the daemon has recorded for a VM since a request began.
func printWarnings(ctx context.Context, w io.Writer, daemon *client.Client, vm string, since time.Time) {
	events, _ := daemon.Events(ctx, vm) // tandem events shows them too
	for _, e := range events {
		if e.Kind == client.Warning && !e.Time.Before(since) {
			fmt.Fprintf(w, "tandem: warning: %s\n", e.Text)
		}
	}
}

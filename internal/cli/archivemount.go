// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/host"
	"tandem/internal/host/guestmount"
	"tandem/internal/image/guestfiles"
)

func mountCommand() *cobra.Command {
	var at fileFlags
	c := asking("mount NAME DIRECTORY", "Show a guest's files of any second in a directory, read-only", 2, 2, "the name of a VM, and an empty directory",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			point, err := filepath.Abs(list[1])
			if err != nil {
				return err
			}
			made := os.Mkdir(point, 0o700)
			if made == nil {
				defer os.Remove(point)
			}
			if names, err := os.ReadDir(point); err != nil {
				return fmt.Errorf("mount at %s: %w; name an empty directory", list[1], host.Why(err))
			} else if len(names) > 0 {
				return fmt.Errorf("%s is not empty, and the mount would hide its files: name an empty directory", list[1])
			}
			return at.use(c, a, list[0], "/", func(files momentFiles, top guestfiles.Found) error {
				m, err := guestmount.New(files.Client, top, point, files.warn)
				if err != nil {
					return fmt.Errorf("mount at %s: %s; this needs /dev/fuse, and without root the package fuse3", list[1], strings.TrimSpace(err.Error()))
				}
				fmt.Fprintf(c.OutOrStdout(), "%s has the files of %s at %s until you press Ctrl-C.\n", client.GuestName(list[1]), list[0], exactTime(files.Time))
				if err := m.Wait(ctx); ctx.Err() == nil || files.Err() == nil {
					return err
				}
				return nil
			})
		})
	c.Long = filesHelp + "\n\nOnly you can enter the directory. Devices and set-uid bits have no effect there, but a symbolic link that begins\n" +
		"with / leads to this machine's files. The command runs until Ctrl-C or umount. It needs FUSE."
	c.Example = "  tandem archive mount web --at 14:00 /mnt/before\n  grep -r listen /mnt/before/etc/nginx"
	at.add(c, "at", "moment to show; default: the latest")
	return c
}

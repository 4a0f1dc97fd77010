// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"errors"
	"net/url"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/cli/assemble"
	"tandem/internal/host/control"
)

const discDirUsage = "directory of the ISO images that may be inserted while the VM runs; default: the .iso files next to that of --cdrom, or in the working directory"

const vmHelp = "VM is the name of a VM in the cluster, which may be running or off, or run:PID for a tandem run,\nor the path of the --control socket of tandem replica."

// ownControl returns a client of the process that a name stands for, or nil for a VM of the cluster.
func ownControl(name string) *control.Client {
	if strings.Contains(name, "/") {
		return control.NewClient(name)
	}
	number, isRun := strings.CutPrefix(name, "run:")
	if pid, err := strconv.Atoi(number); isRun && err == nil {
		return control.NewRunClient(pid)
	}
	return nil
}

// withoutURL leaves only the cause of a request that reached no process.
func withoutURL(err error) error {
	if failed := (*url.Error)(nil); errors.As(err, &failed) {
		return failed.Err
	}
	return err
}

func cdromCommand() *cobra.Command {
	var drive uint8
	insert := asking("insert VM FILE", "Put an ISO image into a VM's CD-ROM drive", 2, 2, "a VM and an ISO image",
		func(ctx context.Context, _ *cobra.Command, a *asks, list []string) error {
			if own := ownControl(list[0]); own != nil {
				path, _, err := assemble.FindDisc(list[1])
				if err != nil {
					return err
				}
				return withoutURL(own.Do(control.InsertDisc{Drive: int(drive), Disc: path}))
			}
			path, err := filepath.Abs(list[1])
			if err != nil {
				return err
			}
			return a.client().InsertDisc(ctx, list[0], client.InsertRequest{File: path, Drive: int(drive)})
		})
	insert.Long = "The image replaces the one that is in the drive. In a cluster, only one host needs to have the file. The\n" +
		"command copies it to the hosts of the VM first, which takes a while for a large image.\n\n" + vmHelp
	insert.Example = "  tandem cdrom insert db rescue.iso\n  tandem cdrom insert run:1234 disc2.iso"
	eject := asking("eject VM", "Take the ISO image out of a VM's CD-ROM drive", 1, 1, "a VM",
		func(ctx context.Context, _ *cobra.Command, a *asks, list []string) error {
			if own := ownControl(list[0]); own != nil {
				return withoutURL(own.Do(control.EjectDisc{Drive: int(drive)}))
			}
			return a.client().EjectDisc(ctx, list[0], int(drive))
		})
	eject.Long = "The image is taken out even if the guest has locked the drive, so unmount it in the guest first.\n\n" + vmHelp
	eject.Example = "  tandem cdrom eject db"
	for _, c := range []*cobra.Command{insert, eject} {
		c.Flags().Uint8Var(&drive, "drive", 0, "the drive: 0 for that of --cdrom, or 1 for that of --second-cdrom")
	}
	return group(&cobra.Command{Use: "cdrom", Short: "Change the disc in a VM's CD-ROM drive", Example: "  tandem cdrom insert db rescue.iso"},
		insert, eject)
}

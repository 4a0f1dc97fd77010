// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"tandem/internal/host"
)

func fetchCommand() *cobra.Command {
	var at readFlags
	var out string
	var disk int
	c := asking("fetch NAME PATH", "Get a guest's file as it was at any second, or list a directory", 2, 2, "the name of a VM, and a path in the guest",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			m, err := at.moment()
			if err = cmp.Or(err, checkNewFile(out)); err != nil {
				return err
			}
			var body io.ReadCloser
			var directory bool
			err = at.download(c, a, func(ctx context.Context, r archiveReader) (err error) {
				body, directory, err = r.ArchivedFile(ctx, list[0], m, list[1], disk)
				return err
			})
			if err != nil {
				return err
			}
			defer body.Close()
			if directory {
				names, err := io.ReadAll(body)
				for name := range strings.Lines(string(names)) { // the guest has chosen them
					fmt.Fprintln(c.OutOrStdout(), strings.Trim(fmt.Sprintf("%q", strings.TrimSuffix(name, "\n")), `"`))
				}
				return err
			}
			return saveStream(c, body, out)
		})
	c.Long = "The file is as the disks had it, as if the power had been cut then: what the guest had not written to them yet is missing.\n" +
		"tandem reads ext2 to ext4, XFS, Btrfs and FAT, also on LVM, and follows the guest's fstab. Only what is needed is downloaded.\n" +
		"For a file of more than 1 GiB, or on another file system, use tandem rewind."
	c.Example = "  tandem archive fetch web /etc/nginx --at 'yesterday 23:10'\n  tandem archive fetch web /etc/nginx/nginx.conf --at 14:02:07 --out nginx.conf"
	at.add(c, "at", "moment of the file; default: the latest")
	c.Flags().StringVar(&out, "out", "-", "new file to write, or - for standard output")
	addDiskFlag(c, &disk)
	return c
}

func addDiskFlag(c *cobra.Command, disk *int) {
	c.Flags().IntVar(disk, "disk", -1, "number of the only disk to look at; default: all")
	c.Flags().Lookup("disk").DefValue = "0" // which the help does not print
}

func archivedRecordingCommand() *cobra.Command {
	var from, to readFlags
	var out string
	c := asking("recording NAME --from TIME --to TIME --out FILE", "Get a recording of any stretch, to replay and debug it", 1, 1, "the name of a VM",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			first, err := from.required()
			last, second := to.required()
			switch err = cmp.Or(err, second, checkNewFile(out)); {
			case err != nil:
				return err
			case out == "" || out == "-":
				return usageError{errors.New("give the file for the recording, for instance --out crash.log")}
			case first.Time.IsZero():
				return usageError{errors.New("--from must be earlier than the latest moment: give a time such as '5m ago'")}
			case last.Time.IsZero():
				last.Time = time.Now()
			}
			var body io.ReadCloser
			err = from.download(c, a, func(ctx context.Context, r archiveReader) (err error) {
				body, err = r.ArchivedRecording(ctx, list[0], first, last.Time)
				return err
			})
			if err != nil {
				return err
			}
			defer body.Close()
			return saveStream(c, body, out)
		})
	c.Long = "The file is like one of tandem record: 'tandem replay FILE --gdb' debugs the guest, forward and backward, without the\n" +
		"archive or the VM's disks. It holds the guest's memory, with its keys and passwords. A VM on KVM can't be recorded."
	c.Example = "  tandem archive recording db --from 14:01:30 --to 14:02:10 --out crash.log"
	from.add(c, "from", "beginning of the stretch")
	to.addTime(c, "to", "end of the stretch")
	c.Flags().StringVar(&out, "out", "", "file for the recording; it must not exist")
	return c
}

func checkNewFile(path string) error {
	if info, err := os.Stat(path); err == nil && path != "-" && (info.Mode().IsRegular() || info.IsDir()) {
		return fmt.Errorf("%s exists: remove it, or choose another name", path)
	}
	return nil
}

func saveStream(c *cobra.Command, from io.Reader, path string) error {
	write := func(w io.Writer) error { _, err := io.Copy(w, from); return err }
	if path == "-" {
		return write(c.OutOrStdout())
	}
	if _, err := writeWhole(path, write); err != nil {
		return fmt.Errorf("write %s: %w", path, host.Why(err))
	}
	return nil
}

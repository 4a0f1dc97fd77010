// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"errors"
	"io"
	"time"

	"github.com/spf13/cobra"
)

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

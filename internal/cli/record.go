// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/host/confine"
	"tandem/internal/host/process"
)

func recordCommand() *cobra.Command {
	var path string
	var ring time.Duration
	c := asking("record NAME --out FILE", "Record a running VM, to replay and debug it later", 1, 1, "the name of a VM",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			if path == "" || path == "-" {
				return usageError{errors.New("give the file for the recording, for instance --out crash.log")}
			}
			if err := client.CheckRing(ring); err != nil {
				return usageError{fmt.Errorf("--ring %v: %w", ring, err)}
			}
			r := recording{cluster: a.client(), vm: list[0], path: path, ring: ring, pause: time.Second, news: c.ErrOrStderr()}
			last, err := r.run(ctx)
			if err != nil {
				return err
			}
			return a.print(c.OutOrStdout(), last, func(w io.Writer) { fmt.Fprintln(w, last) })
		})
	c.Long = "Attaches a passive copy to a running VM, and writes a recording from that moment on, until you press\n" +
		"Ctrl-C. 'tandem replay FILE --gdb' then debugs the guest, forward and backward; see docs/guests/debugging.md.\n\n" +
		"Ask on any host. The copy runs on the primary's host, and needs as much memory and CPU time as the guest.\n" +
		"It never takes over, and no output waits for it. If it falls behind, or the VM fails over or moves, the\n" +
		"file is closed and kept, and the recording continues in FILE.2, FILE.3 and so on.\n\n" +
		"With --ring, the file keeps only the recent past, and the recording ends when the guest crashes.\n\n" +
		"The file holds the guest's memory and all its input, including keys and passwords. Only you can read it."
	c.Example = "  tandem record web --out web.log\n  tandem record web --out crash.log --ring 10m\n  tandem replay crash.log --gdb :1234"
	c.Flags().StringVar(&path, "out", "", "file for the recording; it must not exist")
	c.Flags().DurationVar(&ring, "ring", 0, "keep at least this much of the past, and at most twice as much; stop when the guest crashes")
	return c
}

// recorderCommand is the process that a daemon starts for tandem record. Its standard input is a socket
// that leads to the client.
func recorderCommand() *cobra.Command {
	var f process.Flight
	var engine engineFlags
	var sandbox confineFlag
	c := &cobra.Command{Use: "recorder", Short: "Follow a VM for tandem record", Args: args(0, 0, "no arguments"),
		RunE: func(c *cobra.Command, _ []string) error {
			if err := sandbox.check(); err != nil {
				return err
			}
			daemon, err := net.FileConn(os.Stdin)
			if err != nil {
				return usageError{errors.New("standard input is not a socket: tandem node starts this command; use tandem record")}
			}
			defer daemon.Close()
			e, err := engine.open()
			if err != nil {
				return err
			}
			f.Engine, f.Log, f.Events = e.Engine, diagnostics(), os.DevNull
			f.Confine = func(n confine.Needs) error {
				n.Sockets = append(n.Sockets, f.Primary)
				return sandbox.enter(n)
			}
			return f.Run(c.Context(), daemon)
		}}
	fs := c.Flags()
	fs.StringVar(&f.Name, "name", "", "name of the VM")
	fs.StringVar(&f.TLS, "tls", "", "directory with ca.pem, replica.pem and replica.key")
	fs.StringVar(&f.Dial, "dial", "", "HOST:PORT of the primary")
	fs.StringVar(&f.Primary, "primary-control", "", "path of the primary's control socket")
	fs.StringVar(&f.Owner, "owner", "", "name of this process in the primary's status")
	fs.DurationVar(&f.Ring, "ring", 0, "time between two snapshots; 0 for only one")
	engine.add(fs)
	sandbox.add(fs)
	return c
}

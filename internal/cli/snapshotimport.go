// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/host"
	"tandem/internal/host/snapshot"
)

func importSnapshotCommand() *cobra.Command {
	var q client.ImportRequest
	var ft, verifyOnly, leave bool
	var disks []string
	c := asking("import [FILE]", "Store an exported snapshot, and create its VM if that does not exist", 0, 1, "a file, or none for standard input",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			q.Disks = diskTexts(disks)
			if c.Flags().Changed("ft") {
				q.FT = &ft
			}
			stream, err := openStream(c, append(list, "-")[0])
			if err != nil {
				return err
			}
			defer stream.Close()
			if verifyOnly {
				return verifyStream(c, a, stream)
			}
			task := a.waiter(c.ErrOrStderr())
			done, err := sendStream(client.WithTaskID(ctx, task.id), c, a, stream, q)
			if err != nil {
				return err
			}
			for _, text := range done.Warnings {
				fmt.Fprintf(c.ErrOrStderr(), "tandem: warning: %s\n", text)
			}
			if done.Created && task.exists(ctx) {
				if err := task.waitUnless(ctx, leave, nil); err != nil {
					return err
				}
			}
			if done.Created && q.Start && !leave {
				if err := awaitRunning(ctx, c.ErrOrStderr(), a.client(), done.VM, 0); err != nil {
					return err
				}
			}
			return a.print(c.OutOrStdout(), done, func(w io.Writer) { describeImport(w, done, q.Start) })
		})
	c.Long = "If the cluster has no VM of that name, the VM is created as it was, with new disks that hold what the snapshot's\n" +
		"disks held. An existing VM is not changed: it gets one more snapshot, which you can restore or clone.\n\n" +
		"Nothing is kept unless the whole stream is valid. Under its old name, the VM gets the network that the stream names, so give\n" +
		"--network for a stream that you do not trust. Without FILE, or with -, the stream is read from standard input."
	c.Example = "  tandem snapshot import web.snapshot --start\n" +
		"  restic dump --path /web.snapshot latest web.snapshot | tandem snapshot import --name trial --network none\n" +
		"  tandem snapshot import web.snapshot --verify"
	f := c.Flags()
	f.StringVar(&q.Name, "name", "", "name of the VM; default: the name it had")
	f.StringArrayVar(&disks, "disk", nil, "'replicated' (the default) or the nbd:// address of a disk to create, for each disk in order; may be repeated")
	f.StringArrayVar(&q.Networks, "network", nil, "network of the new VM, as for tandem create; may be repeated; default: none under another name, else those it had")
	f.BoolVar(&ft, "ft", false, "protect the new VM with a backup; default: the setting it had")
	f.BoolVar(&q.Start, "start", false, "start the new VM once its disks are filled")
	f.BoolVar(&leave, "no-wait", false, "return once the stream is stored, without waiting for the new VM's disks or its start")
	f.BoolVar(&verifyOnly, "verify", false, "only check that the stream is complete and undamaged; needs no cluster")
	return c
}

func openStream(c *cobra.Command, path string) (io.ReadCloser, error) {
	if path == "-" {
		if isTerminal(c.InOrStdin()) {
			return nil, usageError{errors.New("standard input is a terminal: name a file that 'tandem snapshot export' wrote, or pipe one in")}
		}
		return io.NopCloser(c.InOrStdin()), nil
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("%s: %w; name a file that 'tandem snapshot export' wrote", path, host.Why(err))
	}
	return f, nil
}

func verifyStream(c *cobra.Command, a *asks, stream io.Reader) error {
	in, err := snapshot.OpenImport(stream)
	if err == nil {
		err = in.Verify()
	}
	if err != nil {
		return err
	}
	return a.print(c.OutOrStdout(), in.Header, func(w io.Writer) {
		fmt.Fprintf(w, "the snapshot %s of %.80q is complete and undamaged\n", in.Header.Snapshot, in.Header.VM)
	})
}

// sendStream sends a stream to the daemon. It reads the header itself to show the progress.
func sendStream(ctx context.Context, c *cobra.Command, a *asks, stream io.Reader, q client.ImportRequest) (client.Imported, error) {
	var start bytes.Buffer
	in, err := snapshot.OpenImport(io.TeeReader(stream, &start))
	if err != nil {
		return client.Imported{}, err
	}
	sent := &sentBytes{lines: &percentLines{w: c.ErrOrStderr()}, now: client.Progress{Total: in.Header.Data()}}
	defer sent.end()
	return a.client().ImportSnapshot(ctx, io.TeeReader(io.MultiReader(&start, stream), sent), q)
}

// sentBytes reports the progress of an upload. The HTTP client may go on reading after an early
// answer, and nothing must be printed after the error.
type sentBytes struct {
	mu    sync.Mutex
	lines *percentLines // nil after end
	now   client.Progress
}

func (s *sentBytes) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.now.Done += uint64(len(b)); s.lines != nil {
		s.lines.report("importing", s.now)
	}
	return len(b), nil
}

func (s *sentBytes) end() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lines = nil
}

func describeImport(w io.Writer, done client.Imported, started bool) {
	if done.Existed {
		fmt.Fprintf(w, "the snapshot %s of %s was on %s already\n", done.Snapshot, done.VM, done.Host)
	} else {
		fmt.Fprintf(w, "the snapshot %s of %s is on %s\n", done.Snapshot, done.VM, done.Host)
	}
	switch network := strings.Join(append([]string{cmp.Or(done.Network, "none")}, done.MoreNetworks...), " and "); {
	case !done.Created:
		fmt.Fprintf(w, "to restore it: tandem snapshot restore %s %s\n", done.VM, done.Snapshot)
	case started:
		fmt.Fprintf(w, "created %s from it, with the network %q; it is starting\n", done.VM, network)
	default:
		fmt.Fprintf(w, "created %s from it, with the network %q; to start it: tandem start %s\n", done.VM, network, done.VM)
	}
}

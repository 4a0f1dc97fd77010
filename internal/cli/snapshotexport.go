// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"tandem/client"
	"tandem/internal/base/atomicfile"
	"tandem/internal/host"
	"tandem/internal/host/snapshot"
)

// latestSnapshot stands for the newest whole snapshot of a VM.
const latestSnapshot = "latest"

// exported is what an export to a file prints.
type exported struct {
	VM       string `json:"vm"`
	Snapshot string `json:"snapshot"`
	File     string `json:"file"`
	Bytes    int64  `json:"bytes"`
}

func exportSnapshotCommand() *cobra.Command {
	var noMemory bool
	c := asking("export NAME SNAPSHOT [FILE]", "Write a snapshot as one stream, for a backup or another cluster", 2, 3,
		"the name of a VM, that of its snapshot or 'latest', and a file unless the stream goes to standard output",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) (err error) {
			out := exported{VM: list[0], Snapshot: list[1], File: append(list, "-")[2]}
			if out.File == "-" && isTerminal(c.OutOrStdout()) {
				return usageError{errors.New("the stream is binary and standard output is a terminal: name a file, or pipe it to a program")}
			}
			if out.Snapshot == latestSnapshot {
				if out.Snapshot, err = newestSnapshot(ctx, a.client(), out.VM); err != nil {
					return err
				}
			}
			stream, err := a.client().ExportSnapshot(ctx, out.VM, out.Snapshot, !noMemory)
			if err != nil {
				return err
			}
			defer stream.Close()
			write := func(w io.Writer) error { return copyVerified(w, stream, c.ErrOrStderr()) }
			if out.File == "-" {
				return write(c.OutOrStdout())
			}
			if err := exportOutput.mayReplace(out.File); err != nil {
				return err
			}
			if out.Bytes, err = writeWhole(out.File, write); err != nil {
				return fmt.Errorf("export to %s: %w", out.File, host.Why(err))
			}
			return a.print(c.OutOrStdout(), out, func(w io.Writer) {
				fmt.Fprintf(w, "the snapshot %s of %s is in %s\n", out.Snapshot, out.VM, out.File)
			})
		})
	c.Long = "The stream has the snapshot's disks and memory, the VM's definition and the files that it boots: all that\n" +
		"'tandem snapshot import' needs to create the VM in an empty cluster. It has checksums and leaves out zeros. It is\n" +
		"neither compressed nor encrypted, so that restic or borg stores only what changed since the last backup.\n\n" +
		"SNAPSHOT may be 'latest'. Without FILE, or with -, the stream goes to standard output. Ask on any host."
	c.Example = "  tandem snapshot export web 20261217-174512.123 web.snapshot\n" +
		"  restic backup --stdin-filename web.snapshot --stdin-from-command -- tandem snapshot export web 20261217-174512.123"
	c.Flags().BoolVar(&noMemory, "no-memory", false, "leave out the guest's memory: the VM can then boot from the snapshot, but not resume")
	return c
}

func isTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

func newestSnapshot(ctx context.Context, daemon *client.Client, vm string) (string, error) {
	list, err := daemon.Snapshots(ctx, vm)
	if err != nil {
		return "", err
	}
	for _, s := range slices.Backward(list) {
		if s.State == client.SnapshotWhole && !s.Temporary {
			return s.Name, nil
		}
	}
	return "", fmt.Errorf("no host has a snapshot of %s: take one with 'tandem snapshot create %s'", vm, vm)
}

// copyVerified copies a stream, and fails unless it is complete and its checksums are right.
func copyVerified(w io.Writer, stream io.Reader, diagnostics io.Writer) error {
	in, err := snapshot.OpenImport(io.TeeReader(stream, w))
	if err != nil {
		return err
	}
	if in.Header.Warning != "" {
		fmt.Fprintf(diagnostics, "tandem: warning: %s\n", in.Header.Warning)
	}
	if isTerminal(diagnostics) { // a nightly job stays silent
		lines := percentLines{w: diagnostics}
		in.Progress = func(p client.Progress) { lines.report("exporting", p) }
	}
	return in.Verify()
}

// writeWhole has a file written that only its owner can read. It replaces an earlier file only when
// it is complete and durable. A pipe or a device is written directly.
func writeWhole(path string, write func(io.Writer) error) (size int64, err error) {
	if st, err := os.Stat(path); err == nil && !st.Mode().IsRegular() {
		f, err := os.OpenFile(path, os.O_WRONLY, 0)
		if err != nil {
			return 0, err
		}
		return 0, errors.Join(write(f), f.Close())
	}
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	err = atomicfile.Fill(path, 0o600, func(f *os.File) (err error) {
		if err = write(f); err == nil {
			size, err = f.Seek(0, io.SeekCurrent)
		}
		return err
	})
	return size, err
}

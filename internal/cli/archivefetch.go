// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/host"
	"tandem/internal/image"
	"tandem/internal/image/guestfiles"
)

// fetchFlags are those of tandem archive fetch.
type fetchFlags struct {
	at              fileFlags
	out             string
	tar, privileged bool
}

func fetchCommand() *cobra.Command {
	var f fetchFlags
	c := asking("fetch NAME PATH", "Get a guest's file or directory as it was at any second", 2, 2, "the name of a VM, and a path in the guest", f.run)
	c.Long = filesHelp + "\n\nA directory is copied to --out with its modes, times, links, extended attributes and holes, and as root with its owners.\n" +
		"Without --out or --tar, its names are listed. If a file in it can't be read, the rest is copied, and the exit code is 1.\n" +
		"To write files into the running guest, use tandem archive put-back."
	c.Example = "  tandem archive fetch web /etc/nginx/nginx.conf --at 14:02:07 --out nginx.conf\n  tandem archive fetch web /etc/nginx --at 'yesterday 23:10' --out nginx\n" +
		`  tandem archive fetch web /srv --at 14:00 --tar --privileged | ssh web "tar --acls --xattrs --xattrs-include='*' -xpf - -C /"`
	f.at.add(c, "at", "moment of the file; default: the latest")
	c.Flags().StringVar(&f.out, "out", "-", "new file or directory to write, or - for standard output")
	c.Flags().BoolVar(&f.tar, "tar", false, "write a tar; default: if the path is a directory and --out ends in .tar")
	c.Flags().BoolVar(&f.privileged, "privileged", false, "keep devices, set-uid and set-gid bits, capabilities, security labels and Samba's ACLs; only for a guest that you trust")
	return c
}

func (f *fetchFlags) run(_ context.Context, c *cobra.Command, a *asks, list []string) error {
	if f.out == "" {
		return usageError{errors.New("--out is empty: name a file or a directory to create")}
	}
	if stdout, is := c.OutOrStdout().(*os.File); is && f.tar && f.out == "-" && isTerminal(stdout) {
		return usageError{errors.New("a tar is not written to a terminal: add --out FILE, or a pipe")}
	}
	if err := checkNewFile(f.out); err != nil {
		return err
	}
	return f.at.use(c, a, list[0], list[1], func(files momentFiles, found guestfiles.Found) error {
		isDirectory := found.Type == client.TypeDirectory
		switch {
		case f.tar, isDirectory && strings.HasSuffix(f.out, ".tar"):
			return f.copyTree(c, files, func(r *guestfiles.Report) error {
				return save(c, f.out, func(w io.Writer) error { return files.WriteTar(found, w, f.privileged, r) })
			})
		case isDirectory && f.out != "-":
			return f.copyTree(c, files, func(r *guestfiles.Report) error { return f.extract(files, found, r) })
		case isDirectory:
			return printNames(c.OutOrStdout(), files, found)
		case found.Type != client.TypeFile:
			return fmt.Errorf("%s is a %s, which has no content", client.GuestName(found.Path), found.Type)
		}
		return save(c, f.out, func(w io.Writer) error { return f.copyFile(w, files, found) })
	})
}

func (f *fetchFlags) copyFile(w io.Writer, files momentFiles, found guestfiles.Found) error {
	if file, is := w.(*os.File); is && f.out != "-" {
		if info, err := file.Stat(); err == nil && info.Mode().IsRegular() {
			return files.CopyFile(file, found.Path, found.Size)
		}
	}
	return files.CopyRange(w, found.Path, guestfiles.Range{Length: found.Size})
}

func (f *fetchFlags) extract(files momentFiles, found guestfiles.Found, r *guestfiles.Report) error {
	switch err := files.Extract(found, f.out, f.privileged, r); {
	case err == nil:
		return nil
	case r.Files == 0:
		return fmt.Errorf("create %s: %w", f.out, host.Why(err))
	default:
		return fmt.Errorf("%s is incomplete: %w", f.out, host.Why(err))
	}
}

func (f *fetchFlags) copyTree(c *cobra.Command, files momentFiles, copy func(*guestfiles.Report) error) error {
	r := &guestfiles.Report{Warn: files.warn}
	if err := copy(r); err != nil {
		return err
	}
	if r.Disarmed > 0 {
		printWarning(c, fmt.Sprintf("devices, set-uid and set-gid bits or security attributes, such as Samba's ACLs, were left out for %s: --privileged keeps them", counted(r.Disarmed, "path")))
	}
	if f.out != "-" {
		fmt.Fprintf(c.ErrOrStderr(), "%s has %s with %s, as of %s\n", f.out, counted(r.Files, "path"), image.Bytes(r.Bytes), exactTime(files.Time))
	}
	return incomplete(r, "the copy")
}

func printNames(w io.Writer, files momentFiles, dir guestfiles.Found) error {
	list, err := files.List(dir.Path, false)
	for _, f := range list {
		if f.Name != "" {
			fmt.Fprintln(w, f.Name)
		}
	}
	return err
}

func checkNewFile(path string) error {
	if info, err := os.Stat(path); err == nil && path != "-" && (info.Mode().IsRegular() || info.IsDir()) {
		return fmt.Errorf("%s exists: remove it, or choose another name", path)
	}
	return nil
}

func saveStream(c *cobra.Command, from io.Reader, path string) error {
	return save(c, path, func(w io.Writer) error { _, err := io.Copy(w, from); return err })
}

// save writes a whole file or none, or standard output.
func save(c *cobra.Command, path string, write func(io.Writer) error) error {
	if path == "-" {
		return write(c.OutOrStdout())
	}
	if _, err := writeWhole(path, write); err != nil {
		return fmt.Errorf("write %s: %w", path, host.Why(err))
	}
	return nil
}

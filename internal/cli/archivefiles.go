// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"sync"

	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/image/guestfiles"
)

const filesHelp = "The files are as the disks had them, as if the power had been cut then: what the guest had not written to them yet is missing.\n" +
	"tandem reads ext2 to ext4, XFS, Btrfs and FAT, also on LVM, and follows the guest's fstab. Only what is needed is downloaded."

// fileFlags name the files of a moment.
type fileFlags struct {
	readFlags
	disk   int
	volume string
}

func (f *fileFlags) add(c *cobra.Command, flag, help string) {
	f.readFlags.add(c, flag, help)
	addDiskFlag(c, &f.disk)
	c.Flags().StringVar(&f.volume, "volume", "", "read only this file system, as if it were the root: disk0p2, GROUP-VOLUME of LVM, a label or a UUID")
}

func addDiskFlag(c *cobra.Command, disk *int) {
	c.Flags().IntVar(disk, "disk", -1, "number of the only disk to look at; default: all")
	c.Flags().Lookup("disk").DefValue = "0" // which the help does not print
}

// momentFiles is the files of a moment, which the caller closes.
type momentFiles struct {
	*guestfiles.Client
	conn net.Conn
	warn func(text string) // says each text once
}

func (m momentFiles) close() { _ = m.conn.Close() } // only requests were written to it

// open waits until the files of a moment can be read.
func (f *fileFlags) open(c *cobra.Command, a *asks, vm string, m client.Moment) (files momentFiles, err error) {
	view := client.FileView{Volume: f.volume}
	if f.disk >= 0 {
		view.Disk = &f.disk
	}
	err = f.download(c, a, func(ctx context.Context, r archiveReader) error {
		conn, err := r.ArchivedFiles(ctx, vm, m, view)
		if err != nil {
			return err
		}
		context.AfterFunc(c.Context(), func() { _ = conn.Close() })
		files.conn = conn
		if files.Client, err = guestfiles.Connect(conn); err != nil {
			files.close()
		}
		if errors.Is(err, guestfiles.ErrBroken) && !f.isDirect() { // the request is repeated if the daemon has restarted
			return &url.Error{Op: "read", URL: "files", Err: err}
		}
		return err
	})
	if err != nil {
		return files, interruptedOr(c, err)
	}
	files.warn = warnOnce(c)
	for _, text := range files.Warnings {
		files.warn(text)
	}
	return files, nil
}

// use calls do with what a path leads to at the moment of the flags.
func (f *fileFlags) use(c *cobra.Command, a *asks, vm, path string, do func(momentFiles, guestfiles.Found) error) error {
	m, err := f.moment()
	if err != nil {
		return err
	}
	files, err := f.open(c, a, vm, m)
	if err != nil {
		return err
	}
	defer files.close()
	found, err := files.Find(path)
	for _, text := range found.Warnings {
		files.warn(text)
	}
	if err == nil {
		err = do(files, found)
	}
	return interruptedOr(c, err)
}

// interruptedOr replaces the error of a connection that Ctrl-C has closed.
func interruptedOr(c *cobra.Command, err error) error {
	if c.Context().Err() != nil && errors.Is(err, guestfiles.ErrBroken) {
		return errors.New("interrupted")
	}
	return err
}

func warnOnce(c *cobra.Command) func(text string) {
	var said sync.Map
	return func(text string) {
		if _, again := said.LoadOrStore(text, true); !again {
			printWarning(c, text)
		}
	}
}

// incomplete returns the error for a Report with paths that failed.
func incomplete(r *guestfiles.Report, what string) error {
	if r.Failed == 0 {
		return nil
	}
	return fmt.Errorf("%s is incomplete: see the warnings for %s", what, counted(r.Failed, "path"))
}

func counted[N int | int64](n N, thing string) string {
	if n == 1 {
		return "1 " + thing
	}
	return fmt.Sprintf("%d %ss", n, thing)
}

// pathArgument returns the path at some place in a list of arguments, or the root.
func pathArgument(list []string, i int) string { return cmp.Or(append(list, "")[i], "/") }

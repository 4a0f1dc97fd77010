// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/cluster/node/archives"
)

// archiveReader is the daemon, or an archive that this process has opened.
type archiveReader interface {
	TimelineIn(ctx context.Context, vm string, in client.Moment, refresh bool) (client.Timeline, error)
	ArchivedFiles(ctx context.Context, vm string, m client.Moment, view client.FileView) (net.Conn, error)
	ArchivedRecording(ctx context.Context, vm string, from client.Moment, until time.Time) (io.ReadCloser, error)
	FileVersions(ctx context.Context, vm string, from client.Moment, until time.Time, path string, disk int) ([]client.FileVersion, error)
	OpenTrial(ctx context.Context, vms []client.GroupMember, at client.Moment) (net.Conn, error)
	SearchArchive(ctx context.Context, vm string, first client.Moment) (net.Conn, error)
}

// readFlags are momentFlags whose archive can also be an address, which is read without a cluster.
type readFlags struct {
	momentFlags
	place placeFlags
}

func (f *readFlags) add(c *cobra.Command, flag, help string) {
	f.addTime(c, flag, help)
	f.addView(c)
	f.addArchive(c)
}

func (f *readFlags) addArchive(c *cobra.Command) {
	c.Flags().StringVar(&f.archive, "archive", "", "name of the archive, or its address to read it without a cluster; default: the VM's, or the only one")
	f.place.addReading(c)
}

// isDirect reports whether the archive is an address. No name has a slash, or needs a key.
func (f *readFlags) isDirect() bool {
	return strings.Contains(f.archive, "/") || f.place != placeFlags{}
}

func (f *readFlags) reader(c *cobra.Command, a *asks) (archiveReader, error) {
	if f.isDirect() {
		return f.direct(c)
	}
	return a.client(), nil
}

func (f *readFlags) direct(c *cobra.Command) (*archives.Direct, error) {
	m, err := f.moment()
	if err != nil {
		return nil, err
	}
	if f.archive == "" {
		return nil, usageError{errors.New("a key, a proxy, a CA and a rate are for reading without a cluster: give the archive's address too")}
	}
	d, err := f.place.open(c, f.archive, m.AsOf)
	if err != nil {
		return nil, err
	}
	lines := percentLines{w: c.ErrOrStderr()}
	d.Warn = func(text string) { printWarning(c, text) }
	d.Progress = func(done, total uint64) { lines.report("reading the base", client.Progress{Done: done, Total: total}) }
	return d, nil
}

func printWarning(c *cobra.Command, text string) {
	fmt.Fprintf(c.ErrOrStderr(), "tandem: warning: %s\n", text)
}

// vms lists the VMs of which the archive has a history.
func (f *readFlags) vms(c *cobra.Command, a *asks) ([]string, error) {
	m, err := f.moment()
	if err != nil {
		return nil, err
	}
	if !f.isDirect() {
		return a.client().ArchivedVMs(c.Context(), f.archive, m.AsOf)
	}
	d, err := f.direct(c)
	if err != nil {
		return nil, err
	}
	return d.VMs(c.Context())
}

// download shows the progress of a request for a file.
func (f *readFlags) download(c *cobra.Command, a *asks, get func(context.Context, archiveReader) error) error {
	if !f.isDirect() {
		return a.download(c.Context(), c.ErrOrStderr(), func(ctx context.Context) error { return get(ctx, a.client()) })
	}
	d, err := f.direct(c)
	if err != nil {
		return err
	}
	defer time.AfterFunc(2*time.Second, func() { fmt.Fprintln(c.ErrOrStderr(), "reading the base and replaying the log") }).Stop()
	return get(c.Context(), d)
}

// verify rehearses a restore, and waits for that.
func (f *readFlags) verify(c *cobra.Command, a *asks, vm string, m client.Moment) (client.ArchiveJob, error) {
	if !f.isDirect() {
		return runArchiveJob(c.Context(), c, a, vm, false, func(ctx context.Context) (client.ArchiveJob, error) { return a.client().VerifyArchive(ctx, vm, m) })
	}
	d, err := f.direct(c)
	if err != nil {
		return client.ArchiveJob{}, err
	}
	return d.VerifyArchive(c.Context(), vm, m)
}

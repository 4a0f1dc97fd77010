// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/pflag"

	"tandem/client"
	"tandem/internal/image"
	"tandem/internal/image/debian"
	"tandem/internal/services/filedisk"
)

// replaceFlags are those of the commands that make an image, which keep what guests wrote.
func replaceFlags(f *pflag.FlagSet, o *debian.Options) {
	o.Hold = holdDisk
	f.BoolVar(&o.Replace, "replace", false, "replace an existing image of this name even if a guest has written to its disk; that data is lost")
}

// holdDisk keeps a disk from VMs and stores of this host, or says that one has it.
func holdDisk(disk string) (release func() error, err error) {
	f, err := filedisk.OpenFile(disk, filedisk.Options{ReadOnly: true})
	if err == nil {
		f.Close()
		f, err = filedisk.OpenFile(disk, filedisk.Options{})
	}
	switch {
	case err == nil:
		return f.Close, nil
	case errors.Is(err, os.ErrPermission), errors.Is(err, filedisk.ErrInUse), errors.Is(err, syscall.EBUSY):
		return nil, err
	}
	return func() error { return nil }, nil // damaged: it may go
}

// daemonTimeout is how long the daemon may take to say which VMs there are.
const daemonTimeout = 10 * time.Second

// neededBy refuses an image from which VMs of this host's cluster boot. Where no daemon
// runs, or it is not this user's, there are none to ask for.
func neededBy(ctx context.Context, arg string) error {
	s, err := image.StoreOf(arg)
	if err != nil {
		return err
	}
	dir, err := s.Folder(arg)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, daemonTimeout)
	defer cancel()
	daemon := client.NewClient(defaultRun())
	if info, err := daemon.Info(ctx); err != nil || info.Cluster == "" {
		return nil
	}
	list, err := daemon.VMs(ctx)
	if err != nil {
		return fmt.Errorf("image %s: could not ask the cluster whether a VM needs it (%w): try again, or give --force", arg, err)
	}
	for _, v := range list {
		if boots(v.Spec, dir) {
			return fmt.Errorf("image %s: VM %s boots from it: delete that VM first, or give --force", arg, v.Name)
		}
	}
	return nil
}

// boots reports whether a VM starts from a file in the folder of an image.
func boots(s client.Spec, dir string) bool {
	named := s.Image
	if store, err := image.DefaultStore(); err == nil && named != "" && !strings.ContainsRune(named, '/') {
		named = filepath.Join(store.Dir, named)
	}
	dir = whole(dir)
	for _, file := range []string{named, s.Kernel, s.Initrd, s.Firmware} {
		if file != "" && (whole(file) == dir || strings.HasPrefix(whole(file), dir+"/")) {
			return true
		}
	}
	return false
}

// whole is a path without links, if it leads somewhere.
func whole(path string) string {
	if abs, err := filepath.Abs(path); err == nil {
		path = abs
	}
	if real, err := filepath.EvalSymlinks(path); err == nil {
		return real
	}
	return path
}

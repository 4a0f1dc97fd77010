// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"tandem/internal/base/certs"
	"tandem/internal/cli/assemble"
	"tandem/internal/host/nbd"
	"tandem/internal/services/store"
)

// storeFlags describe a store on the command line.
type storeFlags struct {
	service
	state, flush, io, folder string
	exports                  []string
	unprotected              bool
}

func storeCommand() *cobra.Command {
	f := &storeFlags{}
	c := &cobra.Command{
		Use:   "store [FILE...] [--export NAME=PATH[,readonly]]",
		Short: "Serve disks over NBD with fencing, as shared storage for VMs",
		Long: "Serves files and block devices over standard NBD. Each FILE is exported under its name without the\n" +
			"directory and extension. Any NBD client may open NAME. A protected VM opens NAME@EPOCH, where the\n" +
			"epoch increases with each failover. The store fences the old primary: it drains and closes all\n" +
			"connections of older epochs before it accepts the first write of a newer one.\n\n" +
			"Only one VM can use a disk at a time, and a protected VM keeps its disk reserved until you run\n" +
			"tandem store free. If a disk cannot be opened, the store retries it and serves the other disks\n" +
			"meanwhile.\n\n" +
			"A write is acknowledged when every host can read it from the store. A flush is acknowledged when\n" +
			"fdatasync has made all earlier writes durable. With --flush always, each write is durable before it\n" +
			"is acknowledged.",
		Example: "  tandem store --listen 127.0.0.1:10809 --export web=/var/lib/tandem/web.raw\n" +
			"  tandem store certs /etc/tandem/store-tls --host 10.0.0.5\n" +
			"  tandem store --listen 10.0.0.5:10809 --tls /etc/tandem/store-tls --dir /srv/disks\n" +
			"  tandem store --listen 10.0.0.5:10809 --tls /etc/tandem/store-tls --state /var/lib/tandem web.raw --export db=/dev/vg0/db,cd=/srv/debian.iso,readonly",
		Args: cobra.ArbitraryArgs,
		RunE: func(c *cobra.Command, files []string) error {
			cfg, err := f.config(files)
			if err != nil {
				return err
			}
			dirs, earlier := cfg.StateDirs()
			ln, err := f.open(dirs, earlier, cfg.Log)
			if err != nil {
				return err
			}
			serveFirst()
			return store.Serve(c.Context(), ln, cfg)
		},
	}
	fs := c.Flags()
	f.add(fs, "store", "127.0.0.1:10809", "the disks")
	fs.StringArrayVar(&f.exports, "export", nil, "file or block device to serve, as NAME=PATH; separate several with commas; append ',readonly', or ',format=raw' to serve the raw bytes of a file in another format; may be repeated")
	fs.StringVar(&f.folder, "dir", "", "also serve the NAME.raw, .img and .iso files and links in this directory, as they are added and removed")
	fs.StringVar(&f.state, "state", "", "directory that records each disk's newest epoch; default: next to each file; required for a block device")
	fs.StringVar(&f.flush, "flush", flushAsked, "when to make data durable with fdatasync: asked (when a client flushes) or always (on every write)")
	fs.StringVar(&f.io, "io", ioCached, "I/O mode: cached (use this host's page cache) or direct (bypass it)")
	fs.BoolVar(&f.unprotected, "allow-unprotected", false, "accept connections without an epoch even after a protected VM has used the disk")
	c.AddCommand(storeListCommand(), storeCreateCommand(), storeResizeCommand(), storeDeleteCommand(), storeFreeCommand(), storeCertsCommand())
	return c
}

// The policies of --flush.
const (
	flushAsked  = "asked"
	flushAlways = "always"
)

// The ways of --io, and of io= for a disk.
const (
	ioCached = "cached"
	ioDirect = "direct"
)

func (f *storeFlags) config(files []string) (store.Config, error) {
	cfg := store.Config{Folder: f.folder, StateDir: f.state, AllowUnprotected: f.unprotected, SyncWrites: f.flush == flushAlways, Direct: f.io == ioDirect, Log: diagnostics()}
	if f.flush != flushAsked && f.flush != flushAlways {
		return cfg, usageError{fmt.Errorf("--flush %s: choose %s or %s", f.flush, flushAsked, flushAlways)}
	}
	if f.io != ioCached && f.io != ioDirect {
		return cfg, usageError{fmt.Errorf("--io %s: choose %s or %s", f.io, ioCached, ioDirect)}
	}
	for _, path := range files {
		name := filepath.Base(path)
		cfg.Exports = append(cfg.Exports, store.Export{Name: strings.TrimSuffix(name, filepath.Ext(name)), Path: path})
	}
	for _, list := range f.exports {
		more, err := parseExports(list)
		if err != nil {
			return cfg, usageError{err}
		}
		cfg.Exports = append(cfg.Exports, more...)
	}
	if len(cfg.Exports) == 0 && f.folder == "" {
		return cfg, usageError{errors.New("nothing to serve: name a FILE, or give --export NAME=FILE or --dir DIR")}
	}
	if f.tls != "" {
		var err error
		if cfg.TLS, err = certs.ServerTLS(f.tls); err != nil {
			return cfg, err
		}
	}
	return cfg, nil
}

// parseExports reads NAME=PATH[,readonly][,format=raw][,NAME=PATH…].
func parseExports(list string) (exports []store.Export, err error) {
	for _, part := range strings.Split(list, ",") {
		name, path, ok := strings.Cut(part, "=")
		switch {
		case part == "readonly" && len(exports) > 0:
			exports[len(exports)-1].ReadOnly = true
		case part == "format=raw" && len(exports) > 0:
			exports[len(exports)-1].Raw = true
		case !ok || name == "" || path == "":
			return nil, fmt.Errorf("--export %s: give NAME=FILE, NAME=FILE,readonly or NAME=FILE,format=raw; a path with a comma in it can be given as FILE", list)
		default:
			exports = append(exports, store.Export{Name: name, Path: path})
		}
	}
	return exports, nil
}

func storeFreeCommand() *cobra.Command {
	var force bool
	var daemon asks
	c := &cobra.Command{
		Use:   "free DISK",
		Short: "Release the disk of a VM that no longer exists, so that another VM can use it",
		Long: "A store reserves a protected VM's disk for that VM, even while the VM is off. It refuses any other\n" +
			"VM, including one of the same name in a recreated cluster. This command releases the disk for the\n" +
			"next VM that starts with it, and keeps its data. The command is refused while the disk is in use. A\n" +
			"copy of the old VM that returns later is fenced off.\n\n" +
			"The store drops the connection of a VM whose host has been silent for 10 seconds. With --force it\n" +
			"disconnects all clients immediately: a VM that is still running loses the disk, as in a power cut.",
		Example: "  tandem store free " + onStore("10.0.0.5/web"),
		Args:    args(1, 1, "the nbd:// address of a disk"),
		RunE: func(c *cobra.Command, args []string) error {
			if !nbd.IsURL(args[0]) {
				return usageError{fmt.Errorf("disk %s: give its nbd:// address", args[0])}
			}
			ctx, cancel := context.WithTimeout(c.Context(), assemble.StorePatience)
			defer cancel()
			d, err := nbd.DialReader(ctx, args[0], func() {})
			if err != nil {
				return err
			}
			owner := d.Owner()
			d.Close()
			if err := checkUnprotected(ctx, daemon.client(), args[0], owner); err != nil {
				return err
			}
			free := nbd.Free
			if force {
				free = nbd.Evict
			}
			if err := free(ctx, args[0], owner.User); nbd.InUse(err) {
				return fmt.Errorf("%w; if its host is lost, try again in 10 seconds, or disconnect it with --force", err)
			} else if err != nil {
				return err
			}
			switch {
			case owner.Known():
				fmt.Fprintf(c.OutOrStdout(), "%s belonged to the VM %s, epoch %d; another VM can now use it\n", args[0], owner.VM, owner.Epoch)
			case owner.Epoch > 0:
				fmt.Fprintf(c.OutOrStdout(), "%s was in epoch %d; another VM can now use it\n", args[0], owner.Epoch)
			default:
				fmt.Fprintf(c.OutOrStdout(), "%s belonged to no VM\n", args[0])
			}
			return nil
		},
	}
	c.Flags().BoolVar(&force, "force", false, "disconnect any client that still uses the disk")
	daemon.addRun(c)
	return c
}

func storeCertsCommand() *cobra.Command {
	var hosts []string
	c := &cobra.Command{
		Use:   "certs DIR --host NAME",
		Short: "Create TLS certificates for a store and its clients",
		Long: "Creates a CA and two certificates, with the file names that QEMU, libnbd and nbdkit expect. The\n" +
			"store needs ca-cert.pem, server-cert.pem and server-key.pem. A client needs ca-cert.pem,\n" +
			"client-cert.pem and client-key.pem, and names their directory in the disk's address:\n" +
			"nbds://HOST/EXPORT?tls-certificates=DIRECTORY. Keep ca-key.pem in a safe place.",
		Example: "  tandem store certs /etc/tandem/store-tls --host 10.0.0.5 --host store.example",
		Args:    args(1, 1, "a directory"),
		RunE: func(c *cobra.Command, args []string) error {
			if len(hosts) == 0 {
				return usageError{errors.New("--host is missing: give the name or address by which clients reach the store")}
			}
			ca, err := certs.NewCA("tandem store")
			if err != nil {
				return err
			}
			return ca.SaveStandard(args[0], hosts)
		},
	}
	c.Flags().StringArrayVar(&hosts, "host", nil, "name or address of the store; may be repeated")
	return c
}

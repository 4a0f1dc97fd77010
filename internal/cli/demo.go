// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"tandem/internal/base/bytesize"
	"tandem/internal/cli/demo"
	"tandem/internal/image"
)

// demoMemory is enough for Debian and its database.
const demoMemory = 128 << 20

func demoCommand() *cobra.Command {
	o := demo.Options{Out: os.Stdout}
	var format, kill, engine, reads, disks string
	c := &cobra.Command{
		Use:   "demo",
		Short: "Demonstrate a failover on this machine, with a database that loses nothing",
		Long: "Boots a standard Debian guest with Redis as a fault-tolerant pair, and sends it requests over one\n" +
			"TCP connection. The demo then kills the primary with SIGKILL, continues on the same connection, and\n" +
			"checks every acknowledged write. The exit status is 1 if anything was lost.",
		Args: args(0, 0, "no arguments"),
		RunE: func(c *cobra.Command, _ []string) error {
			if format != "text" && format != "json" {
				return usageError{fmt.Errorf("--format %s: choose text or json", format)}
			}
			if !slices.Contains(demo.Victims, demo.Victim(kill)) {
				return usageError{fmt.Errorf("--kill %s: choose one of %v", kill, demo.Victims)}
			}
			if err := checkArch(o.Arch); err != nil {
				return err
			}
			if n, err := bytesize.Parse(o.Memory); err != nil || n < demoMemory {
				return usageError{fmt.Errorf("--memory %s: give the guest at least %dM", o.Memory, demoMemory>>20)}
			}
			if reads != "log" && reads != "backup" {
				return usageError{fmt.Errorf("--reads %s: choose log or backup", reads)}
			}
			if disks != "shared" && disks != "replicated" {
				return usageError{fmt.Errorf("--disks %s: choose shared or replicated", disks)}
			}
			o.BackupReads, o.Replicated = reads == "backup", disks == "replicated"
			o.Engines = [2]string{engine, engine}
			if engine == engineMixed {
				o.Engines = [2]string{engineJIT, engineInterpreter}
			}
			return runDemo(c, o, demo.Victim(kill), format, c.OutOrStdout())
		},
	}
	f := c.Flags()
	f.StringVar(&o.Mirror, "mirror", "", "Debian mirror; default: $TANDEM_MIRROR, or else the host's apt configuration")
	archFlag(f, &o.Arch)
	f.DurationVar(&o.Before, "before", 5*time.Second, "how long to send requests before the kill")
	f.DurationVar(&o.After, "after", 5*time.Second, "how long to send requests after the kill")
	f.StringVar(&o.Memory, "memory", "512M", "guest memory")
	f.StringVar(&kill, "kill", string(demo.KillPrimary), "what to kill: primary, backup, both (the VM then restarts from its disk), stopped (the primary is paused and later resumed) or switch (nothing; the roles change three times)")
	f.BoolVar(&o.Again, "again", false, "afterwards, give the survivor a new backup under load and kill the primary again")
	f.StringVar(&engine, "engine", defaultEngine(), "execution engine: jit, interpreter or mixed (the primary uses the JIT and the backup the interpreter)")
	f.StringVar(&disks, "disks", "shared", "disk type: shared (one disk on a store) or replicated (one disk for each copy)")
	f.StringVar(&reads, "reads", "log", "where the backup gets the data of disk reads: log (from the primary) or backup (it reads the disk itself)")
	f.StringVar(&format, "format", "text", "output format: text, or json to print one object as the last line")
	return c
}

// engineMixed gives the two copies of the demo different engines.
const engineMixed = "mixed"

func runDemo(c *cobra.Command, o demo.Options, kill demo.Victim, format string, out io.Writer) (err error) {
	if o.Executable, err = os.Executable(); err != nil {
		return err
	}
	o.Kill, o.Out = kill, out
	o.Progress = image.NewProgress(os.Stderr)
	sum, err := demo.Run(c.Context(), o)
	if err != nil {
		return err
	}
	sum.Print(out)
	if format == "json" {
		if err := sum.JSON(out); err != nil {
			return err
		}
	}
	if sum.Lost > 0 {
		return fmt.Errorf("%d acknowledged writes were lost", sum.Lost)
	}
	return nil
}

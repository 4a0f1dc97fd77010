// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"fmt"
	"io"
	"runtime"
	"runtime/debug"
	"time"

	"github.com/spf13/cobra"

	"tandem/internal/cluster/observe"
	"tandem/internal/host/codemem"
	"tandem/internal/machine"
	"tandem/internal/machine/core"
	"tandem/internal/machine/jit/native"
)

// version is the number of this release, with -dev while it is in development. The Makefile reads it here.
var version = "0.12.0-dev"

// What the Makefile says of the source, since the go command does not always see its
// repository.
var commit, date string

// build is what the program knows of itself.
type build struct {
	Version  string    `json:"version"`
	Machine  uint64    `json:"machine_version"` // copies of one VM must have the same
	Commit   string    `json:"commit"`
	Date     time.Time `json:"date,omitzero"` // of the commit
	Modified bool      `json:"modified"`      // beyond the commit
	Go       string    `json:"go"`
	Platform string    `json:"platform"`
}

// readBuild reads what the go command put into the program.
func readBuild() build {
	b := build{Version: version, Machine: uint64(machine.Version), Commit: "unknown", Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH}
	if info, ok := debug.ReadBuildInfo(); ok {
		b.settings(info.Settings)
	}
	b.Commit = cmp.Or(commit, b.Commit)
	if t, err := time.Parse(time.RFC3339, date); err == nil {
		b.Date = t.UTC()
	}
	return b
}

// String is a build in few words: its version and the beginning of its commit.
func (b build) String() string {
	if b.Commit == "unknown" {
		return b.Version
	}
	return fmt.Sprintf("%s (%.7s)", b.Version, b.Commit)
}

func (b *build) settings(list []debug.BuildSetting) {
	for _, s := range list {
		switch s.Key {
		case "vcs.revision":
			b.Commit = s.Value
		case "vcs.time":
			b.Date, _ = time.Parse(time.RFC3339, s.Value)
		case "vcs.modified":
			b.Modified = s.Value == "true"
		}
	}
}

// translatedGuests are the architectures of guests whose code this host translates.
func translatedGuests() (list []string) {
	if codemem.Supported() {
		list = append(list, core.RISCV64.String())
	}
	if len(native.Lacks()) == 0 {
		list = append(list, core.AMD64.String())
	}
	if len(native.LacksAVX512()) == 0 {
		list = append(list, core.AMD64.String()+observe.WithAVX512)
	}
	return list
}

// machineVersions are those that this program runs, the newest last.
func machineVersions() (list []uint32) {
	for v := uint32(machine.Oldest); v <= machine.Version; v++ {
		list = append(list, v)
	}
	return list
}

func versionCommand() *cobra.Command {
	var o output
	c := &cobra.Command{
		Use: "version", Short: "Print the version", Args: args(0, 0, "no arguments"), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(c *cobra.Command, _ []string) error {
			if err := o.check(); err != nil {
				return err
			}
			b := readBuild()
			return o.print(c.OutOrStdout(), b, func(w io.Writer) {
				changed := ""
				if b.Modified {
					changed = " and changes"
				}
				fmt.Fprintf(w, "tandem %s, machine version %d, commit %s%s, %s, %s\n", b.Version, b.Machine, b.Commit, changed, b.Go, b.Platform)
			})
		},
	}
	o.add(c)
	return c
}

// SPDX-License-Identifier: Apache-2.0

// Package everyday is the benchmark's set "everyday": what ordinary Debian does most, which is to boot and to start short
// programs. Each tandem builds its own image, because the image is a part of what a release tunes. The native column is a
// chroot of the first image.
package everyday

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/pflag"

	"tandem/test/bench/results"
)

// Set is the value of --set that chooses this benchmark.
const Set = "everyday"

// imagesDir is in the user's cache directory.
const imagesDir = "tandem/bench/" + Set

type options struct {
	groups    []string
	protected bool
	rebuild   bool
	images    string // the directory that keeps them
}

func (o *options) has(group string) bool { return slices.Contains(o.groups, group) }

// contenders returns one for each program. other may be empty.
func (o *options) contenders(tandem, other string) []*contender {
	all := []*contender{{options: o, name: "tandem", program: tandem}}
	if other != "" {
		all = append(all, &contender{options: o, name: "other", program: other})
	}
	return all
}

// Run measures the chosen rows and prints their figures.
func Run(ctx context.Context, args []string, out io.Writer) error {
	cache, err := os.UserCacheDir()
	if err != nil {
		return fmt.Errorf("no cache directory: %w: set XDG_CACHE_HOME", err)
	}
	var o options
	f := pflag.NewFlagSet("bench --set "+Set, pflag.ContinueOnError)
	f.String("set", Set, "what to run")
	tandem := f.String("tandem", "bin/tandem", "the tandem to measure")
	other := f.String("other", "", "another tandem to measure beside it, such as the last release")
	rounds := f.Uint("rounds", 3, "how often each tandem goes through the rows; 0 only builds the images")
	f.StringSliceVar(&o.groups, "only", groups, "the groups of rows to measure beside the first boot")
	f.BoolVar(&o.protected, "protected", false, "run a primary and a backup with replicated disks, instead of tandem run")
	f.BoolVar(&o.rebuild, "rebuild", false, "build the images again; give this when a program is another release than last time")
	f.StringVar(&o.images, "images", filepath.Join(cache, imagesDir), "the directory that keeps the images")
	if err := f.Parse(args); err != nil {
		return err
	}
	for _, group := range o.groups {
		if !slices.Contains(groups, group) {
			return fmt.Errorf("--only %s: choose from %v", group, groups)
		}
	}
	all := o.contenders(*tandem, *other)
	for _, c := range all {
		if err := c.build(ctx); err != nil {
			return err
		}
	}
	w := results.New(out, Set)
	for round := uint(0); round < *rounds && err == nil; round++ {
		err = measureRound(ctx, all, w)
	}
	return err
}

func measureRound(ctx context.Context, all []*contender, w *results.Writer) error {
	for _, c := range all {
		if err := c.measure(ctx, column(w, c.name)); err != nil {
			return fmt.Errorf("%s: %w", c.program, err)
		}
	}
	if !all[0].has(short) {
		return nil
	}
	if os.Geteuid() != 0 {
		fmt.Fprintln(os.Stderr, "the native column needs root, so it is left out")
		return nil
	}
	return measureGroup(ctx, chroot(all[0].server.Disk), short, column(w, "native"))
}

// recorder takes the figures of one column.
type recorder func(row string, figures results.Figures)

func column(w *results.Writer, name string) recorder {
	return func(row string, figures results.Figures) { w.Add(row, name, figures) }
}

func (note recorder) time(row string, took time.Duration) {
	note(row, results.Figures{results.Seconds: took.Seconds()})
}

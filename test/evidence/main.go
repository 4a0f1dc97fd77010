// SPDX-License-Identifier: Apache-2.0

// Evidence runs all long trials, and writes their results into the table of trials.md:
//
//	make evidence [ONLY=REGEXP]
//
// That table, the results and the logs are kept in bin/evidence. A trial that has passed with the same code does not run again, so the
// command can be interrupted and resumed.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"syscall"
)

func main() {
	only := flag.String("only", "", "run only the trials whose command matches this regular expression")
	flag.Parse()
	if err := run(*only); err != nil {
		fmt.Fprintln(os.Stderr, "evidence:", err)
		os.Exit(1)
	}
}

func run(only string) error {
	chosen, err := regexp.Compile(only)
	if err != nil {
		return fmt.Errorf("ONLY is not a regular expression: %w", err)
	}
	text, err := os.ReadFile(makefile)
	if err != nil {
		return err
	}
	trials, err := parseTrials(string(text))
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	b := &book{trials: trials, dir: "bin/evidence"}
	if err := errors.Join(os.MkdirAll(b.dir, 0o755), b.writeTable()); err != nil {
		return err
	}
	r := &runner{book: b, chosen: chosen, out: os.Stdout}
	return r.runAll(ctx)
}

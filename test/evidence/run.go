// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"tandem/test/result"
)

// limit is the time after which a trial counts as hung. One at a low priority may get little CPU time for hours.
const limit = 3 * time.Hour

type runner struct {
	book   *book
	chosen *regexp.Regexp
	out    io.Writer
}

// runAll runs the trials that need the whole machine, and then the other lanes side by side.
func (r *runner) runAll(ctx context.Context) error {
	if !slices.ContainsFunc(r.book.trials, r.chooses) {
		return fmt.Errorf("no trial matches %q: ONLY is matched against what follows T= in %s", r.chosen, r.book.page())
	}
	source, err := currentSource()
	if err != nil {
		return err
	}
	var errs [emulating + 1]error
	errs[alone] = r.runLane(ctx, alone, source)
	var wg sync.WaitGroup
	for _, l := range []lane{waiting, computing, emulating} {
		wg.Go(func() { errs[l] = r.runLane(ctx, l, source) })
	}
	wg.Wait()
	if ctx.Err() != nil {
		return errors.New("it was interrupted: make evidence resumes")
	}
	return errors.Join(errs[:]...)
}

func (r *runner) chooses(t trial) bool { return r.chosen.MatchString(t.command) }

func (r *runner) runLane(ctx context.Context, l lane, s source) (failures error) {
	for _, t := range r.book.trials {
		last := r.book.read(t)
		if t.lane != l || !r.chooses(t) || last.Verdict == passed && last.Code == s.Code {
			continue
		}
		if last.Verdict == failed { // a rare fault may not come again
			_ = os.Rename(r.book.file(t, ".log"), r.book.file(t, ".failed.log"))
		}
		began := time.Now()
		o, err := r.runOne(ctx, t)
		if ctx.Err() != nil {
			break
		}
		o.source, o.Minutes = s, time.Since(began).Minutes()
		if err = errors.Join(err, r.book.write(t, o)); err != nil {
			failures = errors.Join(failures, fmt.Errorf("%s: %w", t.command, err))
		}
		_, _ = fmt.Fprintf(r.out, "%-12s %5.1f min  %s\n", o.Verdict, o.Minutes, t.command)
	}
	return failures
}

// runOne runs a trial.
func (r *runner) runOne(ctx context.Context, t trial) (outcome, error) {
	if lack := t.needs.lack(); lack != "" {
		return outcome{Verdict: notRun, Findings: lack}, nil
	}
	logPath := r.book.file(t, ".log")
	findingsPath, err := filepath.Abs(r.book.file(t, ".findings"))
	if err := errors.Join(err, os.WriteFile(findingsPath, nil, 0o600)); err != nil {
		return outcome{Verdict: notRun}, err
	}
	log, err := os.Create(logPath)
	if err != nil {
		return outcome{Verdict: notRun}, err
	}
	defer log.Close()
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	// The programs are not built again, because the other lanes are using them.
	args := append([]string{"make", "--assume-old=build", "--assume-old=hooked", "-f", makefile}, strings.Fields(t.command)...)
	if t.lane == computing {
		args = append([]string{"nice", "-n", "19"}, args...)
	}
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Env = append(os.Environ(), "MAKEFLAGS=", "TANDEM_CI=1", result.Variable+"="+findingsPath, fmt.Sprint("TANDEM_LAB=", cmp.Or(os.Getenv("TANDEM_LAB"), "lane"), t.lane, "-"))
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	ran := cmd.Run()
	written, err := os.ReadFile(findingsPath)
	findings := strings.Join(strings.Fields(string(written)), " ")
	if ran != nil {
		return outcome{Verdict: failed, Findings: findings}, fmt.Errorf("%w: see %s", ran, logPath)
	}
	tests, unread := tallyOf(logPath)
	if err := errors.Join(err, unread); err != nil {
		return outcome{Verdict: notRun}, err
	}
	return tests.outcomeOf(findings), nil
}

// SPDX-License-Identifier: Apache-2.0

package compose

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/compose-spec/compose-go/v2/types"

	"tandem/internal/image/origin"
)

// pause keeps a stack stopped while its data is copied.
type pause struct {
	*project
	stack   *stack
	confirm func(context.Context, string) bool
	restart bool

	stopped []origin.Container // that were told to stop, in the order to start them in
	since   time.Time
}

func (p *pause) unconfirmed() error {
	return fmt.Errorf("%s must be stopped on %s while its data is copied: confirm that with --yes, or stop it yourself", p.Name, p.from.Name)
}

// during stops the stack and calls copyData. The caller must then call end.
func (p *pause) during(ctx context.Context, copyData func() error) error {
	if len(running(p.stack.containers)) > 0 && !p.confirm(ctx, fmt.Sprintf("All else is ready. Stop %s on %s, and copy its data?", p.Name, p.from.Name)) {
		return cmp.Or(ctx.Err(), p.unconfirmed())
	}
	if err := p.stop(ctx); err != nil {
		return err
	}
	before, err := p.containers(ctx)
	if err != nil {
		return err
	}
	for _, c := range before {
		if c.State.ExitCode == 128+int(syscall.SIGKILL) && len(c.Mounts) > 0 {
			p.warn(c.String(), "it did not stop in time and was killed, so its data is as after a crash")
		}
	}
	if err := copyData(); err != nil {
		return err
	}
	after, err := p.containers(ctx)
	if err == nil && !slices.EqualFunc(before, after, func(a, b origin.Container) bool { return a.State == b.State && !b.State.Running }) {
		return fmt.Errorf("something started %s on %s during the copy: turn that off, and build again", p.Name, p.from.Name)
	}
	if err == nil && p.restart {
		err = p.start(ctx)
	}
	return err
}

// containers returns the present state of the containers that the plan was made for.
func (p *pause) containers(ctx context.Context) ([]origin.Container, error) {
	list, err := p.from.Containers(ctx)
	list = slices.DeleteFunc(list, func(c origin.Container) bool { return !p.owns(c) })
	if err == nil && !slices.EqualFunc(list, p.stack.containers, func(a, b origin.Container) bool { return a.ID == b.ID }) {
		err = fmt.Errorf("the containers of %s on %s were replaced during the build: build again", p.Name, p.from.Name)
	}
	return list, err
}

// stop ends each service before those that it depends on. Docker knows their stop_grace_period.
func (p *pause) stop(ctx context.Context) error {
	list, err := p.containers(ctx)
	if err != nil || len(running(list)) == 0 {
		return err
	}
	if len(running(p.stack.containers)) == 0 { // so nobody was asked
		return fmt.Errorf("%s was started on %s during the build: build again", p.Name, p.from.Name)
	}
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // a closed output must not end the program before it has started the stack again
	p.note("stopping %s on %s", p.Name, p.from.Name)
	p.since = time.Now()
	for _, stage := range slices.Backward(p.stages()) {
		some := slices.DeleteFunc(running(list), func(c origin.Container) bool { return !slices.Contains(stage, c.Label("service")) })
		if len(some) == 0 {
			continue
		}
		p.stopped = append(some, p.stopped...)
		if _, err := p.from.Output(ctx, docker("stop", some)...); err != nil {
			return err
		}
	}
	return nil
}

func docker(verb string, list []origin.Container) []string {
	command := []string{"docker", verb}
	for _, c := range list {
		command = append(command, c.String())
	}
	return command
}

func (p *pause) start(ctx context.Context) error {
	if len(p.stopped) == 0 {
		return nil
	}
	if _, err := p.from.Output(ctx, docker("start", p.stopped)...); err != nil {
		return err
	}
	p.note("%s was stopped for %.1f s, and runs on %s again: what it writes from now on is only there", p.Name, time.Since(p.since).Seconds(), p.from.Name)
	p.stopped = nil
	return nil
}

// end takes the outcome of the build. After a failure it starts the stack again, even if the user has interrupted the build.
func (p *pause) end(ctx context.Context, failure error) error {
	if len(p.stopped) == 0 {
		return failure
	}
	remedy := origin.Quote(docker("start", p.stopped)...)
	if failure == nil {
		p.note("%s has been stopped for %.1f s, and stays stopped on %s. To go back, run there: %s", p.Name, time.Since(p.since).Seconds(), p.from.Name, remedy)
		if slices.ContainsFunc(p.stopped, func(c origin.Container) bool { return c.HostConfig.RestartPolicy.Name == types.RestartPolicyAlways }) {
			p.warn(p.from.Name, "restart: always starts the stack there at the next boot: run docker compose down there once the VM works")
		}
		return nil
	}
	p.note("starting %s again on %s: %s", p.Name, p.from.Name, remedy)
	ctx = context.WithoutCancel(ctx)
	_, _ = p.from.Output(ctx, docker("stop", p.stopped)...) // an interrupted stop goes on, and would outlast the start
	if err := p.start(ctx); err != nil {
		return fmt.Errorf("%v; %s is still stopped (%v): run there: %s", failure, p.Name, err, remedy)
	}
	return failure
}

// SPDX-License-Identifier: Apache-2.0

package compose

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/signal"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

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
	copied  bool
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
		if c.State.ExitCode == signalled+int(syscall.SIGKILL) && len(c.Mounts) > 0 {
			p.warn(c.String(), "it did not stop in time and was killed, so its data is as after a crash")
		}
	}
	if err := copyData(); err != nil {
		return err
	}
	after, err := p.containers(ctx)
	if err == nil && !slices.EqualFunc(before, after, func(a, b origin.Container) bool { return a.State == b.State && !b.State.Running }) {
		return p.startedAgain()
	}
	if p.copied = true; err == nil && p.restart {
		err = p.start(ctx)
	}
	return err
}

func (p *pause) startedAgain() error {
	suspects := []string{"something"}
	for _, j := range p.stack.jobs {
		if j.starts {
			suspects = append(suspects[:len(suspects)-1], j.file, "something else")
		}
	}
	return fmt.Errorf("%s started %s on %s during the copy: turn that off, and build again", origin.OneLine(strings.Join(suspects, " or ")), p.Name, p.from.Name)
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
	for i, c := range list { // the plan says what the guest starts, and the user was asked only if something ran
		if c.State.Running != p.stack.containers[i].State.Running {
			return fmt.Errorf("%s on %s was started or has ended during the build: build again", c, p.from.Name)
		}
	}
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // a closed output must not end the program before it has started the stack again
	var stages [][]origin.Container
	for _, stage := range p.stages() {
		if some := slices.DeleteFunc(running(list), func(c origin.Container) bool { return !slices.Contains(stage, c.Label("service")) }); len(some) > 0 {
			stages = append(stages, some)
		}
	}
	p.command(fmt.Sprintf("stopping %s on %s. If this build is cut off, start it again there", p.Name, p.from.Name), p.from.Typed(docker("start", slices.Concat(stages...))...))
	p.since = time.Now()
	for _, some := range slices.Backward(stages) {
		p.stopped = append(some, p.stopped...)
		if _, err := p.from.Output(ctx, docker("stop", some)...); err != nil {
			return err
		}
	}
	return nil
}

// command prints what the user may type.
func (p *pause) command(purpose string, commands ...string) {
	p.note("%s: %s", purpose, strings.Join(commands, " && "))
}

func docker(verb string, list []origin.Container, options ...string) []string {
	command := append([]string{"docker", verb}, options...)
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
	if failure == nil && !p.restart && p.copied {
		p.advise()
	}
	if failure == nil || len(p.stopped) == 0 {
		return failure
	}
	remedy := p.from.Typed(docker("start", p.stopped)...)
	p.note("starting %s again on %s: %s", p.Name, p.from.Name, remedy)
	ctx = context.WithoutCancel(ctx)
	_, _ = p.from.Output(ctx, docker("stop", p.stopped)...) // an interrupted stop goes on, and would outlast the start
	if err := p.start(ctx); err != nil {
		return fmt.Errorf("%v; %s is still stopped (%v): run there: %s", failure, p.Name, err, remedy)
	}
	return failure
}

// advise says how to keep the old stack off over a boot, and how to undo that. Neither command deletes anything or needs the Compose files.
func (p *pause) advise() {
	var off, back []string
	var restarted []origin.Container
	policies := map[string][]origin.Container{}
	for _, c := range p.stack.all {
		isOff := p.owns(c) || c.Label("project") == p.Name && !c.State.Running // a boot also starts one that the files no longer have
		if policy := restartPolicy(c); policy != "" && isOff {
			restarted, policies[policy] = append(restarted, c), append(policies[policy], c)
		}
	}
	if len(restarted) > 0 {
		off = append(off, p.from.Typed(docker("update", restarted, "--restart=no")...))
	}
	for _, policy := range sorted(policies) {
		back = append(back, p.from.Typed(docker("update", policies[policy], "--restart="+policy)...))
	}
	for _, j := range p.stack.jobs {
		if j.starts && j.Enabled {
			disable := []string{"systemctl", "disable"}
			if j.settings["ActiveState"] != nil && j.stopsSafely() { // systemctl refuses --now if systemd does not run
				disable = append(disable, "--now")
			}
			off = append(off, p.from.Typed(append(disable, "--", path.Base(j.Path))...))
			back = append(back, p.from.Typed("systemctl", "enable", "--", path.Base(j.Path))) // with --now, Compose would replace containers that differ from the files
		} else if j.starts {
			p.warn(p.from.Name, "%s can start the stack there again: turn that job off", j.file)
		}
	}
	if len(p.stopped) > 0 {
		p.note("%s has been stopped for %.1f s, and stays stopped on %s", p.Name, time.Since(p.since).Seconds(), p.from.Name)
		back = append(back, p.from.Typed(docker("start", p.stopped)...))
	}
	if len(off) > 0 {
		p.command(fmt.Sprintf("to keep it off when %s boots, run there", p.from.Name), off...)
	}
	if len(back) > 0 {
		p.command("to go back, run there", back...)
	}
}

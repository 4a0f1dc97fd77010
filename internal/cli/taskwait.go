// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"sync"
	"time"

	"tandem/client"
)

// taskView returns a task as it is now.
type taskView func(context.Context) (client.Task, error)

// waiter follows one task, and shows its progress. Every command that waits for long work does so with a waiter.
type waiter struct {
	daemon *client.Client
	stderr io.Writer
	id     string
}

func (a *asks) waiter(stderr io.Writer) *waiter {
	return &waiter{daemon: a.client(), stderr: stderr, id: client.NewTaskID()}
}

// ask makes the request that begins the task. The request has succeeded if the task exists, even if its answer was lost.
func (w *waiter) ask(ctx context.Context, request func(context.Context) error) error {
	err := request(client.WithTaskID(ctx, w.id))
	if !answerLost(err) {
		return err
	}
	if ctx.Err() != nil {
		return w.interrupted(ctx)
	}
	if _, unknown := w.look(ctx, w.task); unknown != nil {
		return fmt.Errorf("the daemon stopped before it answered: try again (%w)", err)
	}
	return nil
}

// answerLost reports whether a request may have reached the daemon, and has got no answer.
func answerLost(err error) bool {
	op, _ := errors.AsType[*net.OpError](err)
	return errors.As(err, new(*url.Error)) && (op == nil || op.Op != "dial")
}

// run is ask and wait. With leave it only names the task.
func (w *waiter) run(ctx context.Context, leave bool, result any, request func(context.Context) error) error {
	if err := w.ask(ctx, request); err != nil {
		return err
	}
	return w.waitUnless(ctx, leave, result)
}

// waitUnless waits for the task, and decodes its result unless that is nil.
func (w *waiter) waitUnless(ctx context.Context, leave bool, result any) error {
	if leave {
		if _, err := w.task(ctx); err == nil {
			fmt.Fprintf(w.stderr, "started the task %s: 'tandem task wait %s' follows it\n", w.id, w.id)
		}
		return nil
	}
	t, err := w.wait(ctx)
	if result != nil && t.Result != nil {
		err = cmp.Or(err, json.Unmarshal(t.Result, result))
	}
	return cmp.Or(err, t.Err())
}

// wait returns the task once it has ended in any way.
func (w *waiter) wait(ctx context.Context) (client.Task, error) {
	lines := taskLines{w: w.stderr}
	for ; ; time.Sleep(pollEvery) {
		switch t, err := w.look(ctx, w.task); {
		case ctx.Err() != nil:
			return t, w.interrupted(ctx)
		case err != nil || t.Over():
			for _, text := range t.Warnings {
				fmt.Fprintf(w.stderr, "tandem: warning: %s\n", text)
			}
			return t, err
		default:
			lines.report(t, time.Now())
		}
	}
}

func (w *waiter) task(ctx context.Context) (client.Task, error) { return w.daemon.Task(ctx, w.id) }

// exists reports whether the request has begun a task. A new VM without disks to fill needs none.
func (w *waiter) exists(ctx context.Context) bool {
	_, err := w.look(ctx, w.task)
	return !client.Missing(err)
}

// join follows a VM's newest task of a kind, if the request has only repeated the one that began that task.
func (w *waiter) join(ctx context.Context, vm string, kind client.TaskKind) error {
	if w.exists(ctx) {
		return nil
	}
	all, err := w.daemon.Tasks(ctx, vm)
	for _, t := range all {
		if t.Kind == kind {
			w.id = t.ID
		}
	}
	return err
}

// vm returns a VM as the task has left it, and waits as long for a daemon that restarts.
func (w *waiter) vm(ctx context.Context, name string) (v client.VMInfo, err error) {
	_, err = w.look(ctx, func(ctx context.Context) (_ client.Task, err error) {
		v, err = w.daemon.VM(ctx, name)
		return client.Task{}, err
	})
	return v, err
}

// restartTimeout is how long a command waits for a daemon that restarts, or that cannot reach etcd.
const restartTimeout = 5 * time.Minute

// look calls view until the daemon answers.
func (w *waiter) look(ctx context.Context, view taskView) (client.Task, error) {
	for began, told := time.Now(), false; ; time.Sleep(pollEvery) {
		switch t, err := view(ctx); {
		case err == nil || client.Missing(err) || ctx.Err() != nil:
			return t, err
		case time.Since(began) > restartTimeout:
			return t, fmt.Errorf("%w; tandem task list then shows what became of the task", err)
		case !told && time.Since(began) > time.Second:
			told = true
			fmt.Fprintln(w.stderr, "waiting for the daemon to answer again")
		}
	}
}

// interrupted says what becomes of the task when its command no longer waits.
func (w *waiter) interrupted(ctx context.Context) error {
	why := "interrupted"
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		why = "the time is up"
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	switch t, err := w.task(ctx); {
	case client.Missing(err):
		return fmt.Errorf("%s before a task began: if 'tandem task list' shows one after all, 'tandem task cancel %s' cancels it", why, w.id)
	case t.Committed || t.Over() || t.State == client.TaskUndoing:
		return fmt.Errorf("%s, and it is too late to cancel the task: 'tandem task wait %s' shows how it ends", why, w.id)
	}
	return fmt.Errorf("%s, but the task continues: 'tandem task cancel %s' cancels it, and 'tandem task wait %s' follows it", why, w.id, w.id)
}

// showMeanwhile shows the task as soon as it exists, until stop is called.
func (w *waiter) showMeanwhile(ctx context.Context) (stop func()) {
	showing, cancel := context.WithCancel(ctx)
	var shown sync.WaitGroup
	shown.Go(func() {
		for _, err := w.wait(showing); client.Missing(err); _, err = w.wait(showing) {
			time.Sleep(pollEvery)
		}
	})
	return func() { cancel(); shown.Wait() }
}

// download makes a request that is answered only when its task has ended, and shows that task meanwhile. The task ends with
// the request, so the request is repeated if the daemon restarts.
func (a *asks) download(ctx context.Context, stderr io.Writer, request func(context.Context) error) error {
	for {
		w := a.waiter(stderr)
		stop := w.showMeanwhile(ctx)
		err := request(client.WithTaskID(ctx, w.id))
		stop()
		if ctx.Err() != nil {
			return errors.New("interrupted, and the task is cancelled")
		}
		if !answerLost(err) {
			return err
		}
		if t, unknown := w.look(ctx, w.task); unknown != nil || t.CancelledBy != "" {
			return cmp.Or(t.Err(), err)
		}
	}
}

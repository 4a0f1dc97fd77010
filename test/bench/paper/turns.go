// SPDX-License-Identifier: Apache-2.0

package paper

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"
	"time"

	"tandem/internal/cli/stage"
)

// A turn of an endless load is so much of a piece of work: a second or so. A machine that is
// shared with others is not equally fast for much longer.
const (
	turnWork = 0.25
	// warmWork is what a turn begins with, before it is measured: caches are cold, and a pair
	// that stood still has first to learn that both copies are there.
	warmWork = 0.05
)

// worker is a VM with an endless load. How far it is between two pieces of it is known by the
// steps that its machine has executed.
type worker struct {
	vm     *stage.Copy
	sh     *stage.Shell
	pieces chan error    // nil when one begins, and why there are no more: io.EOF after end
	begun  int           // how many have, since the first that was counted
	from   uint64        // the step at which the last one began
	steps  float64       // that the one before took
	took   time.Duration // that it took
}

// turns are the readings of a load without an end. It runs in the guests of all its modes, and
// all but those of one are stopped, so that many short turns follow each other. In a round all
// do the same part of the work: one part is harder than another.
func (o *options) turns(ctx context.Context, l load, worlds []*world) (all []reading, err error) {
	for _, w := range worlds {
		if err := w.begin(ctx, l); err != nil {
			return nil, fmt.Errorf("%s: %w", w.mode, err)
		}
	}
	n := o.rounds * o.seconds
	for round := range n {
		for _, w := range worlds {
			r, err := w.turn(ctx, float64(round+1)*turnWork)
			if err != nil {
				return nil, fmt.Errorf("%s, turn %d: %w", w.mode, round+1, err)
			}
			r.Load, r.Round = l.name, round+1
			all = append(all, r)
		}
		if (round+1)%o.seconds == 0 {
			fmt.Fprintf(os.Stderr, "%s: %d of %d turns\n", l.name, round+1, n)
		}
	}
	for _, w := range worlds {
		if err := w.end(ctx); err != nil {
			return nil, fmt.Errorf("%s: %w", w.mode, err)
		}
	}
	return all, nil
}

// begin lets the guests do a piece of a load, and stops them when the next one begins.
func (w *world) begin(ctx context.Context, l load) error {
	w.workers = []*worker{{vm: w.primary, sh: w.shell}}
	if w.second != nil {
		w.workers = append(w.workers, &worker{vm: w.second, sh: w.beside})
	}
	err := w.all(func(_ int, k *worker) error { return k.begin(ctx, l) })
	return errors.Join(err, w.signal(syscall.SIGSTOP))
}

func (w *world) end(ctx context.Context) error {
	if err := errors.Join(w.signal(syscall.SIGCONT), w.run(ctx, "kill $(cat /run/load.pid)")); err != nil {
		return err
	}
	for _, k := range w.workers {
		var err error
		for err == nil {
			err = <-k.pieces
		}
		if err != io.EOF {
			return err
		}
	}
	return nil
}

// all lets all workers do something at the same time.
func (w *world) all(do func(i int, k *worker) error) (err error) {
	errs := make(chan error)
	for i, k := range w.workers {
		go func() { errs <- do(i, k) }()
	}
	for range w.workers {
		err = errors.Join(err, <-errs)
	}
	return err
}

func (k *worker) begin(ctx context.Context, l load) error {
	k.pieces = make(chan error, 1)
	go func() {
		script := "echo $$ >/run/load.pid; trap 'exit 0' TERM; while echo; do " + l.piece + "; done"
		err := k.sh.Lines(ctx, script, func(string) { k.pieces <- nil })
		if err == nil {
			err = io.EOF
		}
		k.pieces <- err
	}()
	for k.begun = -2; k.begun < 0; {
		start := time.Now()
		if err := k.next(<-k.pieces); err != nil {
			return err
		}
		k.took = time.Since(start)
	}
	return nil
}

// next begins to count the steps of another piece, unless there was an error.
func (k *worker) next(err error) error {
	if err != nil {
		return err
	}
	st, err := k.vm.Status()
	k.begun, k.steps, k.from = k.begun+1, float64(st.Step-k.from), st.Step
	return err
}

// turn is the worker's: it ends when so many pieces are done.
func (k *worker) turn(ctx context.Context, w *world, until float64) (r reading, err error) {
	var s [2]sample
	for i, place := range []float64{until - turnWork + warmWork, until} {
		if err := k.reach(ctx, place); err != nil {
			return r, err
		}
		if s[i], err = w.sample(k.vm); err != nil {
			return r, err
		}
	}
	r = w.between(s[0], s[1])
	r.Speed = float64(s[1].step-s[0].step) / k.steps / s[1].at.Sub(s[0].at).Seconds()
	return r, k.vm.Signal(syscall.SIGSTOP) // the one beside it may take longer
}

// reach waits until the worker has done so many pieces.
func (k *worker) reach(ctx context.Context, pieces float64) error {
	for {
		st, err := k.vm.Status()
		if err != nil {
			return err
		}
		left := pieces - float64(k.begun) - float64(st.Step-k.from)/k.steps
		if left <= 0 {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case err := <-k.pieces:
			if err := k.next(err); err != nil {
				return err
			}
		case <-time.After(max(time.Duration(left*float64(k.took)/2), 2*time.Millisecond)):
			// Half of the way at once, since each question takes time from the guest: it may be faster now.
		}
	}
}

// copies are those of a pair, or the two VMs that are alone.
func (w *world) copies() (list []*stage.Copy) {
	for _, c := range []*stage.Copy{w.primary, w.backup, w.second} {
		if c != nil {
			list = append(list, c)
		}
	}
	return list
}

func (w *world) signal(s syscall.Signal) (err error) {
	for _, c := range w.copies() {
		err = errors.Join(err, c.Signal(s))
	}
	return err
}

// turn lets the guests go on until each has done so many pieces since its load began.
func (w *world) turn(ctx context.Context, until float64) (r reading, err error) {
	if err := w.signal(syscall.SIGCONT); err != nil {
		return r, err
	}
	end := w.exchange(ctx)
	defer func() { err = errors.Join(err, end(), w.signal(syscall.SIGSTOP)) }()
	var readings [2]reading
	err = w.all(func(i int, k *worker) (err error) {
		readings[i], err = k.turn(ctx, w, until)
		return err
	})
	r = readings[0]
	r.Beside = readings[1].Speed
	return r, err
}

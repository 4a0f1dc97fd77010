// SPDX-License-Identifier: Apache-2.0

package servers

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"tandem/internal/cli/stage"
	"tandem/test/bench/results"
)

const (
	startTimeout = 10 * time.Minute // for a server; Tomcat in QEMU on a busy host is the slowest
	stepTimeout  = 3 * time.Minute  // for a server's stop, and for a load beyond its length
)

// lab has the running engines.
type lab struct {
	*options
	root    chroot
	engines []*column
}

// column is an engine and its progress. One that has failed takes no further part.
type column struct {
	engine
	name    string
	serving context.Context // ends with the current server, whose last output is its cause
	rate    float64         // requests per second in the previous run of the current load
	err     error
}

// newLab sets up the namespaces and boots the guests.
func newLab(ctx context.Context, o *options, g *stage.Guest) (*lab, error) {
	if err := setUpNamespaces(); err != nil {
		return nil, err
	}
	dir := os.TempDir() // runIsolated made it
	root, err := mountChroot(ctx, g.Image.Disk, dir)
	if err != nil {
		return nil, err
	}
	l := &lab{options: o, root: root}
	for i, c := range o.columns() {
		fmt.Fprintln(os.Stderr, "starting", c.name)
		var e engine
		switch addr := address(2 + i); c.kind {
		case native:
			e = &nativeEngine{root: root, dir: dir}
		case tandem:
			e, err = bootTandem(ctx, g, c, addr, dir)
		case pair, checkpoints:
			e, err = bootProtected(ctx, g, c, addr)
		case qemu:
			e, err = bootQEMU(ctx, g, c, addr, dir)
		}
		if err != nil {
			l.close()
			return nil, fmt.Errorf("%s: %w", c.name, err)
		}
		l.engines = append(l.engines, &column{engine: e, name: c.name})
	}
	return l, syncDirectory(dir)
}

// syncDirectory writes out the copies of the disk, which a guest's first flush would otherwise wait for.
func syncDirectory(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	return unix.Syncfs(int(f.Fd()))
}

func (l *lab) close() {
	for _, c := range l.engines {
		c.close()
	}
}

// failures returns why columns are incomplete.
func (l *lab) failures() (err error) {
	for _, c := range l.engines {
		err = errors.Join(err, c.err)
	}
	return err
}

// measure runs all chosen loads and prints their samples.
func (l *lab) measure(ctx context.Context, w *results.Writer) {
	for _, s := range servers {
		loads := l.loadsOf(s)
		if len(loads) == 0 || ctx.Err() != nil {
			continue
		}
		fmt.Fprintln(os.Stderr, "starting", s.name)
		l.together(ctx, "start "+s.name, func(c *column) error { return l.startServer(ctx, c, s) })
		for _, load := range loads {
			l.measureLoad(ctx, load, w)
		}
		l.together(ctx, "stop "+s.name, (*column).stopServer)
	}
}

func (l *lab) measureLoad(ctx context.Context, load load, w *results.Writer) {
	l.inTurn(ctx, load.name+", warm-up", func(c *column) error { return l.warm(c, load) })
	for round := range l.rounds {
		step := fmt.Sprintf("%s, round %d/%d", load.name, round+1, l.rounds)
		l.together(ctx, step, (*column).awaitIdle)
		l.inTurn(ctx, step, func(c *column) error {
			s, err := l.takeSample(c, load)
			if err == nil {
				w.Add(load.name, c.name, s)
			}
			return err
		})
	}
}

// awaitIdle waits until an engine uses less than a tenth of a CPU. A JVM may go on compiling after its load has ended,
// and would take a core from the engine whose turn it is.
func (c *column) awaitIdle() error {
	const moment = 500 * time.Millisecond
	before, err := c.usage()
	for end := time.Now().Add(stepTimeout); err == nil && c.serving.Err() == nil; {
		if time.Now().After(end) {
			fmt.Fprintf(os.Stderr, "%s is still busy without a load, and may slow the others down\n", c.name)
			break
		}
		time.Sleep(moment)
		var now usage
		if now, err = c.usage(); now.total-before.total < moment/10 {
			break
		}
		before = now
	}
	return err
}

// inTurn does a step for one column after the other.
func (l *lab) inTurn(ctx context.Context, step string, do func(*column) error) {
	for _, c := range l.engines {
		c.try(ctx, step, do)
	}
}

// together does a step for all columns at once.
func (l *lab) together(ctx context.Context, step string, do func(*column) error) {
	var wg sync.WaitGroup
	for _, c := range l.engines {
		wg.Go(func() { c.try(ctx, step, do) })
	}
	wg.Wait()
}

// try does a step. If that fails, it ends the engine, which might otherwise disturb the others.
func (c *column) try(ctx context.Context, step string, do func(*column) error) {
	if c.err != nil || ctx.Err() != nil {
		return
	}
	if err := do(c); err != nil && ctx.Err() == nil {
		c.err = fmt.Errorf("%s, %s: %w", step, c.name, err)
		fmt.Fprintf(os.Stderr, "%s, %s: failed; the reason follows the results\n", step, c.name)
		c.close()
	}
}

// within returns a context that ends with the server or after a time.
func (c *column) within(limit time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(c.serving, limit, fmt.Errorf("not finished within %v", limit))
}

func (l *lab) startServer(ctx context.Context, c *column, s server) error {
	serving, ended := context.WithCancelCause(ctx)
	c.serving = serving
	if err := c.start(ctx, s.name, ended); err != nil {
		return err
	}
	ctx, cancel := c.within(startTimeout)
	defer cancel()
	var refusal error
	for {
		err := s.ready(ctx, target{root: l.root, host: c.host()})
		if err == nil {
			return nil
		}
		if ctx.Err() != nil {
			return errors.Join(context.Cause(ctx), refusal)
		}
		refusal = err
		time.Sleep(200 * time.Millisecond)
	}
}

func (c *column) stopServer() error {
	if c.serving.Err() != nil {
		return context.Cause(c.serving)
	}
	// The server may end before stop has returned, which is no reason to give up.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.serving), stepTimeout)
	defer cancel()
	if err := c.stop(ctx); err != nil {
		return err
	}
	select {
	case <-c.serving.Done():
		return nil
	case <-ctx.Done():
		return fmt.Errorf("the server did not stop within %v", stepTimeout)
	}
}

// warm runs a load without measuring it.
func (l *lab) warm(c *column, load load) error {
	c.rate = 0
	r, err := l.untilAnswered(c, load, seconds(l.warmUp))
	for n, served := 1, r.requests; load.name == java && err == nil && served < javaWarmRequests && n < javaWarmUps; n++ {
		r, err = l.generate(c, load, seconds(l.warmUp))
		served += r.requests
	}
	return err
}

// untilAnswered runs a load that is not measured. A server that is cold may need a longer try to answer at all.
func (l *lab) untilAnswered(c *column, load load, length time.Duration) (r result, err error) {
	for _, factor := range []time.Duration{1, 4, 16} {
		if r, err = l.generate(c, load, factor*length); !errors.Is(err, errNoRequests) {
			break
		}
	}
	return r, err
}

func (l *lab) generate(c *column, load load, length time.Duration) (result, error) {
	ctx, cancel := c.within(length + stepTimeout)
	defer cancel()
	r, err := load.run(ctx, target{l.root, c.host(), c.rate, l.connections}, length)
	c.rate = r.rate
	return r, err
}

// takeSample runs a load between two readings of the engine's counters. The host's counters
// are read on the inside, so that they leave out the work of asking the guest for its own.
func (l *lab) takeSample(c *column, load load) (results.Figures, error) {
	ctx, cancel := c.within(seconds(l.seconds) + 2*stepTimeout)
	defer cancel()
	firstInterrupts, err := c.interrupts(ctx)
	if err != nil {
		return nil, err
	}
	before, err := c.usage()
	if err != nil {
		return nil, err
	}
	start := time.Now()
	r, err := l.generate(c, load, seconds(l.seconds))
	if err != nil {
		return nil, err
	}
	elapsed := time.Since(start)
	after, err := c.usage()
	if err != nil {
		return nil, err
	}
	lastInterrupts, err := c.interrupts(ctx)
	if err != nil {
		return nil, err
	}
	return newSample(r, elapsed, before, after, lastInterrupts-firstInterrupts), nil
}

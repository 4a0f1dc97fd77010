// SPDX-License-Identifier: Apache-2.0

package servers

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"tandem/internal/cli/stage"
)

const (
	startTimeout = 10 * time.Minute // for a server; Tomcat in QEMU on a busy host is the slowest
	stepTimeout  = 3 * time.Minute  // for a server's stop, and for a load beyond its length
)

// lab has the running engines.
type lab struct {
	*options
	root       chroot
	engines    []*column
	rendezvous *rendezvous // of the step that the engines are doing together, with --same-rate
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
			if o.apart { // a primary without a backup has the same disk as the others
				e, err = bootProtected(ctx, g, c, addr, 0, true)
			} else {
				e, err = bootTandem(ctx, g, c, addr, dir)
			}
		case twins:
			e, err = bootTwins(ctx, g, c, addr, address(100+i), dir)
		case pair:
			e, err = bootProtected(ctx, g, c, addr, 1, o.apart)
		case trio:
			e, err = bootProtected(ctx, g, c, addr, 2, o.apart)
		case checkpoints:
			e, err = bootProtected(ctx, g, c, addr, 1, false)
		case qemu:
			e, err = bootQEMU(ctx, g, c, addr, dir)
		}
		if err != nil {
			l.close()
			return nil, fmt.Errorf("%s: %w", c.name, err)
		}
		l.engines = append(l.engines, &column{engine: e, name: c.name})
	}
	if o.apart {
		if err := l.pinGuests(); err != nil {
			l.close()
			return nil, fmt.Errorf("--apart: %w", err)
		}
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

// measure runs all chosen loads and adds their samples to the report.
func (l *lab) measure(ctx context.Context, r *report) {
	for _, s := range servers {
		loads := l.loadsOf(s)
		if len(loads) == 0 || ctx.Err() != nil {
			continue
		}
		fmt.Fprintln(os.Stderr, "starting", s.name)
		l.together(ctx, "start "+s.name, func(c *column) error { return l.startServer(ctx, c, s) })
		for _, load := range loads {
			l.measureLoad(ctx, load, r)
		}
		l.together(ctx, "stop "+s.name, (*column).stopServer)
	}
}

func (l *lab) measureLoad(ctx context.Context, load load, r *report) {
	all := l.inTurn
	if l.apart {
		all = l.together
	}
	var mu sync.Mutex // of the report
	all(ctx, load.name+", warm-up", func(c *column) error { return l.warm(c, load) })
	for round := range l.rounds {
		step := fmt.Sprintf("%s, round %d/%d", load.name, round+1, l.rounds)
		if !l.apart {
			l.together(ctx, step, (*column).awaitIdle)
		} else if round > 0 {
			l.swapSecondBackup(ctx, step, load)
		}
		all(ctx, step, func(c *column) error {
			s, err := l.takeSample(c, load)
			if err == nil {
				mu.Lock()
				defer mu.Unlock()
				fmt.Fprintf(os.Stderr, "%s, %s: %.0f requests/s\n", step, c.name, s.Rate)
				r.add(load.name, c.name, s)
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

// swapSecondBackup makes the pair a trio and the trio a pair. Two VMs that are started alike differ by more
// than a second backup costs, and this cancels their difference over two rounds. Both get new stand-ins, because
// a clone slows the next seconds down.
func (l *lab) swapSecondBackup(ctx context.Context, step string, load load) {
	two, three := l.working(pair), l.working(trio)
	if two == nil || three == nil {
		return
	}
	three.try(ctx, step, func(c *column) error { return c.engine.(*protectedVM).replaceStandIns(ctx, 1) })
	two.try(ctx, step, func(c *column) error { return c.engine.(*protectedVM).replaceStandIns(ctx, 2) })
	two.name, three.name = trio, pair
	l.together(ctx, step, func(c *column) error {
		_, err := l.untilAnswered(c, load, time.Second)
		return err
	})
}

// working returns a column, or nil if it was not chosen or has failed.
func (l *lab) working(name string) *column {
	for _, c := range l.engines {
		if c.name == name && c.err == nil {
			return c
		}
	}
	return nil
}

// inTurn does a step for one column after the other.
func (l *lab) inTurn(ctx context.Context, step string, do func(*column) error) {
	for _, c := range l.engines {
		c.try(ctx, step, do)
	}
}

// together does a step for all columns at once.
func (l *lab) together(ctx context.Context, step string, do func(*column) error) {
	working := slices.DeleteFunc(slices.Clone(l.engines), func(c *column) bool { return c.err != nil })
	if l.sameRate {
		l.rendezvous = newRendezvous(len(working))
	}
	var wg sync.WaitGroup
	for _, c := range working {
		wg.Go(func() {
			defer l.rendezvous.end()
			c.try(ctx, step, do)
		})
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
		fmt.Fprintf(os.Stderr, "%s, %s: failed; the reason follows the tables\n", step, c.name)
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
		var err error
		for _, host := range c.hosts() {
			err = errors.Join(err, s.ready(ctx, target{root: l.root, host: host}))
		}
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

// untilAnswered runs a load that is not measured. A server that is cold, or whose VM has just been cloned, may
// need a longer try to answer at all.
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
	run := load.run
	if l.sameRate {
		run = load.builtIn.run
	}
	hosts := c.hosts()
	results, errs := make([]result, len(hosts)), make([]error, len(hosts))
	var wg sync.WaitGroup
	for i, host := range hosts {
		wg.Go(func() {
			results[i], errs[i] = run(ctx, target{l.root, host, c.rate, l.connections, l.rendezvous}, length)
		})
	}
	wg.Wait()
	c.rate = results[0].rate
	return results[0], errors.Join(errs...)
}

// takeSample runs a load between two readings of the engine's counters. The host's counters
// are read on the inside, so that they leave out the work of asking the guest for its own.
func (l *lab) takeSample(c *column, load load) (sample, error) {
	ctx, cancel := c.within(seconds(l.seconds) + 2*stepTimeout)
	defer cancel()
	firstInterrupts, err := c.interrupts(ctx)
	if err != nil {
		return sample{}, err
	}
	l.rendezvous.wait(wholeLoad)
	before, err := c.usage()
	if err != nil {
		return sample{}, err
	}
	start := time.Now()
	r, err := l.generate(c, load, seconds(l.seconds))
	if err != nil {
		return sample{}, err
	}
	elapsed := time.Since(start)
	after, err := c.usage()
	if err != nil {
		return sample{}, err
	}
	lastInterrupts, err := c.interrupts(ctx)
	if err != nil {
		return sample{}, err
	}
	return newSample(r, elapsed, before, after, lastInterrupts-firstInterrupts), nil
}

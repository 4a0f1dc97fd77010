// SPDX-License-Identifier: Apache-2.0

// Package agent talks to QEMU's guest agent, through the serial port that a machine has for it.
//
//	control socket ── Freeze, Shutdown ──► Client's goroutine ── line ──► the replica's loop ──► the guest
//
// Requests are inputs of the machine and answers are outputs, so the backup's guest has seen the same. A Client that
// goes live knows nothing of what the former primary has asked. So each conversation begins by synchronizing, and by
// thawing the guest if it is frozen. That also covers a snapshot that was taken while it was frozen, and a freeze that
// took longer than anybody waited.
//
// The answers are hostile: their size and their time are bounded, and their text is made safe.
//
// Source: QEMU, "QEMU Guest Agent Protocol Reference".
package agent

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"tandem/client"
)

const (
	// pollEvery is how often the agent is asked about the guest.
	pollEvery = 30 * time.Second
	// answerTime is how long a request may take. Freezing flushes the guest's caches, and may need all of it.
	answerTime = 15 * time.Second
	// refusalTime is how long a shutdown is given to fail. One that succeeds has no answer.
	refusalTime = 2 * time.Second
	// retryTime is the wait after a failed conversation.
	retryTime = time.Second
)

// ErrAbsent is the error of a request to a guest whose agent does not run, or does not answer.
var ErrAbsent = errors.New("the guest agent does not answer")

// Kind says how serious a report is.
type Kind int

const (
	Note        Kind = iota
	Failure          // of something in the guest
	StillFrozen      // a thaw is overdue
)

// Client implements world.Agent.
type Client struct {
	line
	report func(kind Kind, text string)
	jobs   chan func(context.Context) error // an error ends the conversation
	info   atomic.Pointer[client.GuestInfo]
	stale  atomic.Bool // the guest's clock must be set
	debt   debt
	stop   context.CancelFunc
	done   chan struct{}
}

// New returns a Client. It calls wake when it has a request, and report for what an operator should know.
func New(wake func(), report func(kind Kind, text string)) *Client {
	c := &Client{line: newLine(wake), report: report, jobs: make(chan func(context.Context) error), done: make(chan struct{})}
	var ctx context.Context
	ctx, c.stop = context.WithCancel(context.Background())
	go c.run(ctx)
	return c
}

// Close ends the Client's goroutine.
func (c *Client) Close() error {
	c.stop()
	<-c.done
	c.debt.settle()
	return nil
}

// Info returns what the agent has said last, or nil if it does not answer.
func (c *Client) Info() *client.GuestInfo { return c.info.Load() }

// SetClock has the guest's clock set as soon as its agent answers.
func (c *Client) SetClock() { c.stale.Store(true) }

func (c *Client) run(ctx context.Context) {
	defer close(c.done)
	for ctx.Err() == nil {
		session, end := c.awaitOpen(ctx)
		_ = c.converse(session) // whatever has failed, the next conversation starts afresh
		c.info.Store(nil)
		end()
		select {
		case <-time.After(retryTime):
		case <-ctx.Done():
		}
	}
}

func (c *Client) converse(ctx context.Context) error {
	if err := c.begin(ctx); err != nil {
		return err
	}
	poll := time.NewTicker(pollEvery)
	defer poll.Stop()
	for job := c.describe; ; {
		if err := job(ctx); err != nil {
			return err
		}
		select {
		case job = <-c.jobs:
		case <-poll.C:
			job = c.describe
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (c *Client) begin(ctx context.Context) error {
	if err := c.synchronize(ctx); err != nil {
		return err
	}
	if err := c.thawLeftover(ctx); err != nil {
		return err
	}
	if !c.stale.Load() {
		return nil
	}
	err := c.call(ctx, answerTime, "guest-set-time", map[string]int64{"time": time.Now().UnixNano()}, nil)
	if broken(err) {
		return err
	}
	c.stale.Store(false)
	if err == nil {
		return nil
	}
	// The agent also fails if it has set the clock, but finds no hwclock. The CMOS clock is right without that.
	var date int64
	began := time.Now()
	asked := c.call(ctx, answerTime, "guest-get-time", nil, &date)
	if asked != nil || time.Unix(0, date).Sub(began).Abs() > time.Since(began)+clockTolerance {
		c.report(Note, "the guest's clock may not have been set: "+err.Error())
	}
	if broken(asked) {
		return asked
	}
	return nil
}

// clockTolerance is how far a guest's date may be off after it was set.
const clockTolerance = 2 * time.Second

// submit hands a job to the goroutine, and returns the job's verdict.
func (c *Client) submit(job func(ctx context.Context, verdict chan<- error) error) error {
	if c.Info() == nil {
		return ErrAbsent
	}
	verdict := make(chan error, 1)
	select {
	case c.jobs <- func(ctx context.Context) error { return job(ctx, verdict) }:
		return <-verdict
	case <-time.After(refusalTime):
		return ErrAbsent
	}
}

// Shutdown asks the agent to power the guest off, and does not wait for that.
func (c *Client) Shutdown() error {
	return c.submit(func(ctx context.Context, verdict chan<- error) error {
		if err := c.call(ctx, answerTime, "guest-ping", nil, nil); broken(err) {
			verdict <- err
			return err
		}
		c.report(Note, "the guest agent was asked to shut the guest down") // now, because the guest may be off before the wait ends
		err := c.call(ctx, refusalTime, "guest-shutdown", map[string]string{"mode": "powerdown"}, nil)
		if err != nil && !broken(err) {
			c.report(Note, err.Error())
			verdict <- err
			return nil
		}
		verdict <- nil
		return err
	})
}

// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/test/lab"
)

// outsider asks Redis ten times a second, each time over a new connection, and notes when it was answered.
type outsider struct {
	mu       sync.Mutex
	answered []time.Time
}

func (o *outsider) run(ctx context.Context, l *lab.Lab) {
	var asking sync.WaitGroup
	defer asking.Wait()
	for tick := time.Tick(100 * time.Millisecond); ctx.Err() == nil; <-tick {
		asking.Go(func() { _ = l.Inside(lab.World, o.ask) }) // what counts is that no answer is noted
	}
}

func (o *outsider) ask() error {
	conn, err := net.DialTimeout("tcp", lab.LANGuest+":6379", time.Second)
	if err != nil {
		return err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Second))
	answer := make([]byte, 5)
	_, _ = fmt.Fprint(conn, "PING\r\n")
	if _, err = conn.Read(answer); string(answer) == "+PONG" {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.answered = append(o.answered, time.Now())
	}
	return err
}

// servedSince reports whether there was an answer after a time.
func (o *outsider) servedSince(t time.Time) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.answered) > 0 && o.answered[len(o.answered)-1].After(t)
}

// silences lists the times between two answers that were more than a second apart.
func (o *outsider) silences() (list []client.Outage) {
	for i := 1; i < len(o.answered); i++ {
		if from, to := o.answered[i-1], o.answered[i]; to.Sub(from) > time.Second {
			list = append(list, client.Outage{From: from, To: to})
		}
	}
	return list
}

// inGuest runs a command on the guest's console, without waiting for it.
func inGuest(l *lab.Lab, command string) {
	l.Console("a", "db").TypeLine(command)
}

// reportFaults take the primary's host and how long they should last.
var reportFaults = []struct {
	name  string
	pause client.PauseKind
	do    func(l *lab.Lab, primary string, length time.Duration)
}{
	{"a crash of the service", "", crashService},
	{"the same while the primary's clock has stepped", "", stepClock},
	{"the same while the backup's clock has stepped", "", func(l *lab.Lab, primary string, length time.Duration) {
		stepClock(l, lab.OtherServer(primary), length)
	}},
	{"a blackout", "", func(l *lab.Lab, _ string, length time.Duration) {
		l.PowerOff(lab.ThreeMachines...)
		time.Sleep(length)
		for _, m := range lab.ThreeMachines {
			l.PowerOn(m)
		}
	}},
	{"a power cut at the primary", client.PauseFailover, powerCut},
	{"a hung service", "", func(l *lab.Lab, _ string, length time.Duration) {
		inGuest(l, fmt.Sprintf(`p=$(redis-cli info | sed -n 's/^process_id:\([0-9]*\).*/\1/p'); kill -STOP $p; sleep %d; kill -CONT $p`, int(length.Seconds())))
		time.Sleep(length)
	}},
	{"a move", client.PauseMove, func(l *lab.Lab, primary string, _ time.Duration) {
		l.Ask("w", "migrate", "db", "--to", lab.OtherServer(primary))
	}},
	{"a power cut at the backup", client.PauseBackupLost, func(l *lab.Lab, primary string, length time.Duration) {
		powerCut(l, lab.OtherServer(primary), length)
	}},
	{"a reset", "", func(l *lab.Lab, _ string, _ time.Duration) { l.Ask("w", "reset", "db", "--yes") }},
	{"restarts of the daemons", "", func(l *lab.Lab, _ string, _ time.Duration) {
		l.RestartDaemon("a")
		l.RestartDaemon("b")
	}},
	{"a power cut at the witness", "", func(l *lab.Lab, _ string, length time.Duration) { powerCut(l, lab.Witness, length) }},
}

func crashService(l *lab.Lab, _ string, length time.Duration) {
	inGuest(l, fmt.Sprintf("p=/usr/bin/redis-server; mv $p $p.off; redis-cli shutdown nosave; sleep %d; mv $p.off $p", int(length.Seconds())))
	time.Sleep(length)
}

// stepClock puts a host's clock ahead or back for over a minute, in which the daemons compare their clocks, and crashes the service meanwhile.
func stepClock(l *lab.Lab, host string, length time.Duration) {
	step := []time.Duration{20 * time.Minute, -20 * time.Minute}[rand.N(2)]
	l.T.Log("the step is", step)
	defer l.StepClock(host, step)()
	time.Sleep(50*time.Second - length)
	crashService(l, host, length)
	time.Sleep(15 * time.Second)
}

// replaceServer replaces a server that is off with an empty machine of the same name.
func replaceServer(l *lab.Lab, host string) {
	other := lab.OtherServer(host)
	l.AskUntilAccepted(other, "cluster", "dead", host)
	l.AskUntilAccepted(other, "cluster", "remove", host, "--yes")
	l.Format(host)
	l.PowerOn(host)
	l.Ask(host, "cluster", "join", strings.TrimSpace(l.Ask(other, "cluster", "token")), "--name", host, "--address", l.Address(host))
	l.Protected("db")
}

func powerCut(l *lab.Lab, host string, length time.Duration) {
	l.PowerOff(host)
	time.Sleep(length)
	l.PowerOn(host)
}

func reportOf(l *lab.Lab, host string) (r client.Report) {
	l.Must(json.Unmarshal([]byte(l.Ask(host, "report", "db", "--days", "2", "--format", "json")), &r))
	return r
}

// Through faults in a random order, the record has the outages that an outside client has seen, within the check's period at either
// end. All machines give the same answer, also after one server has been replaced.
func TestReportAgainstClient(t *testing.T) {
	tier.Trial(t)
	const period = 5 * time.Second
	l := lab.NewTwoServers(t, lab.LANNetwork)
	l.Create("db", lab.CopyImage(t, lab.Must(lab.SmallRedis())), "--disk", "replicated", "--check", `tcp:6379,send=PING\r\n,expect=PONG`)
	l.Protected("db")
	var o outsider
	var running sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	defer running.Wait()
	defer stop()
	running.Go(func() { o.run(ctx, l) })
	rest := func() string {
		since := time.Now().Add(time.Second)
		l.Until("the client is served", 5*time.Minute, func() bool { return o.servedSince(since) })
		time.Sleep(3 * period) // it keeps the outages apart
		return l.Protected("db").Primary.Node
	}
	var pauses []client.PauseKind
	began := time.Now()
	for range tier.Rounds(1) {
		for _, at := range rand.Perm(len(reportFaults)) {
			fault, primary := reportFaults[at], rest()
			t.Log(time.Now().Format(time.TimeOnly), fault.name)
			if fault.do(l, primary, period+2*time.Second+rand.N(4*period)); fault.pause != "" {
				pauses = append(pauses, fault.pause)
			}
		}
	}
	rest()
	stop()
	running.Wait()

	t.Log("\n" + l.Ask("a", "report") + l.Ask("a", "top", "db", "--since", "1h", "--points", "1"))
	a := reportOf(l, "a").VMs[0]
	recorded := slices.DeleteFunc(slices.Clone(a.Outages), func(r client.Outage) bool { return r.From.Before(began) })
	errors := compareOutages(t, o.silences(), recorded, period)
	if len(errors)/2 < 5*tier.Rounds(1) {
		t.Error("a crash, a hang or a blackout has caused no outage")
	}
	for _, p := range a.Pauses {
		if len(pauses) > 0 && p.Kind == pauses[0] && p.Milliseconds > 0 {
			pauses = pauses[1:]
		}
	}
	if len(pauses) > 0 {
		t.Errorf("the record lacks a pause: %s", pauses[0])
	}
	time.Sleep(20 * time.Second) // with the rest above, each server has had the 30 s in which it stores a change
	l.PowerOff("a")
	l.AwaitDown("a")
	agree := func(when string, hosts ...string) {
		for _, host := range hosts {
			if other := reportOf(l, host).VMs[0].Outages; !reflect.DeepEqual(other, a.Outages) {
				t.Errorf("%s, %s has other outages: %v", when, host, other)
			}
		}
	}
	agree("while a is off", "b", lab.Witness)
	replaceServer(l, "a")
	agree("after a was replaced", lab.ThreeMachines...)
	lab.Report(t, "The record had all %d outages that the client saw in %d faults, and no other. Their ends differed by %s.", len(errors)/2, tier.Rounds(1)*len(reportFaults), errors.Summary())
}

// compareOutages returns the differences at the ends. An outage that is shorter than the period may fall between two checks.
func compareOutages(t *testing.T, seen, recorded []client.Outage, period time.Duration) (errors lab.Spread) {
	const late = 350 * time.Millisecond // a daemon looks for checks that are due four times a second, and the client asks ten times
	near := func(a, b client.Outage) bool {
		return a.From.Before(b.To.Add(time.Second)) && b.From.Before(a.To.Add(time.Second))
	}
	spell := func(o client.Outage) string {
		return strings.Join([]string{o.From.Format(time.StampMilli), o.To.Format(time.StampMilli), string(o.State)}, " ")
	}
	for _, s := range seen {
		at := slices.IndexFunc(recorded, func(r client.Outage) bool { return near(r, s) })
		if at < 0 {
			if s.To.Sub(s.From) > period {
				t.Errorf("the record lacks the outage %s", spell(s))
			}
			continue
		}
		r := recorded[at]
		recorded = slices.Delete(recorded, at, at+1)
		errors = append(errors, r.From.Sub(s.From).Abs(), r.To.Sub(s.To).Abs())
		if t.Logf("the client saw %s, and the record has %s", spell(s), spell(r)); slices.Max(errors[len(errors)-2:]) > period+late || r.State != client.StateDown {
			t.Error("they differ too much")
		}
	}
	for _, r := range recorded {
		t.Errorf("the client has not seen the outage %s %v", spell(r), r.Causes)
	}
	return errors
}

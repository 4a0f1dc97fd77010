// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package routed

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"tandem/internal/base/tier"
	"tandem/test/lab"
)

// A bridged and a routed VM on the same servers take turns at serving requests and at losing their primary's server.
func TestMeasureBesideBridge(t *testing.T) {
	tier.Trial(t)
	l := lab.NewTwoServers(t, lab.LANNetwork)
	l.Create("bridged", lab.CopyImage(t, lab.Must(lab.SmallRedis())), "--disk", "replicated", "--host", "a")
	l.CreateRouted("routed", "10.99.0.60", "--host", "a")
	l.Protected("bridged")
	vms := [2]string{lab.LANGuest + ":6379", "10.99.0.60:6379"}

	for _, clients := range []int{20, 1} {
		var rates [2][]float64
		for round := range 12 {
			for i, address := range vms {
				if r := rate(l, address, clients); round >= 3 { // the translator has settled by then
					rates[i] = append(rates[i], r)
				}
			}
		}
		lab.Report(t, "With the number of clients at %d, Redis answers %.0f requests a second on a bridge and %.0f on a routed card.", clients, lab.Median(rates[0]), lab.Median(rates[1]))
	}

	writers := [2]*lab.Writer{lab.StartCalm(l.DatabaseAt(vms[0])), lab.StartCalm(l.DatabaseAt(vms[1]))}
	var pauses [2][]time.Duration
	for range 5 {
		primary := l.Protected("bridged").Primary.Node
		if l.Protected("routed").Primary.Node != primary {
			l.Ask("a", "migrate", "routed", "--to", primary)
			l.Protected("routed")
		}
		for _, w := range writers {
			w.Gap()
		}
		l.CutPower(primary)
		for i, w := range writers {
			l.WriterGoesOn(w, "after the power cut")
			pauses[i] = append(pauses[i], w.Gap())
		}
		l.ClearAway(primary)
		l.AwaitDown(primary)
		l.PowerOn(primary)
	}
	lab.Report(t, "After a power cut, a client waits %s on a bridge and %s on a routed card.", lab.Spell(lab.Median(pauses[0])), lab.Spell(lab.Median(pauses[1])))
}

// rate returns how many requests a second some clients get answered, each with one at a time.
func rate(l *lab.Lab, address string, clients int) float64 {
	const round = 2 * time.Second
	var connections []*lab.Redis
	for range clients {
		connections = append(connections, l.DatabaseAt(address))
	}
	var answers atomic.Int64
	var asking sync.WaitGroup
	end := time.Now().Add(round)
	for _, c := range connections {
		asking.Go(func() {
			defer c.C.Close()
			for ; time.Now().Before(end); answers.Add(1) {
				if _, err := c.Ask("EXISTS key"); err != nil {
					l.T.Error(err)
					return
				}
			}
		})
	}
	asking.Wait()
	return float64(answers.Load()) / round.Seconds()
}

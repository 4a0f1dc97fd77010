// SPDX-License-Identifier: Apache-2.0

package node

import (
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/controller"
)

// outside counts heartbeats. It takes the place of the network, because a socket would stop the fake clock.
type outside struct {
	beats   atomic.Int64
	refuses atomic.Bool
}

func (o *outside) RoundTrip(*http.Request) (*http.Response, error) {
	if o.refuses.Load() {
		return &http.Response{StatusCode: http.StatusNotFound, Body: http.NoBody}, nil
	}
	o.beats.Add(1)
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
}

// A daemon sends a heartbeat each minute without a write to etcd, and none without a quorum. One that is refused is a condition.
func TestHeartbeats(t *testing.T) {
	service, usual := &outside{}, http.DefaultTransport
	http.DefaultTransport = service
	t.Cleanup(func() { http.DefaultTransport = usual })
	simulate(t, 0, func(*controller.Controller) {}, func(d simulated) {
		beatsIn := func(period time.Duration) int64 {
			before := service.beats.Load()
			time.Sleep(period)
			return service.beats.Load() - before
		}
		fails := func() bool { return d.reporter.DaemonInfo().Conditions.Has(condition.TargetFailing) }
		_, err := d.notifier.PutNotification(d.Context(), "outside", client.NotifyTarget{Heartbeat: "http://127.0.0.1/ping"})
		d.must(err)
		writes, _ := d.server.Size()
		storage := d.load().Mods["/tandem/storage/a"] // other tests use the same drive
		if n := beatsIn(10 * time.Minute); n != 10 {
			d.Errorf("%d heartbeats in ten minutes", n)
		}
		if after, _ := d.server.Size(); after != writes && d.load().Mods["/tandem/storage/a"] == storage {
			d.Errorf("%d writes to etcd", after-writes)
		}

		d.server.Down.Store(true)
		if n := beatsIn(10 * time.Minute); n != 0 {
			d.Errorf("%d heartbeats without etcd", n)
		}
		d.server.Down.Store(false)
		if n := beatsIn(30 * time.Second); n != 1 {
			d.Errorf("%d heartbeats after the return of etcd", n)
		}

		service.refuses.Store(true)
		if time.Sleep(2 * time.Minute); !fails() {
			d.Error("a heartbeat that is refused is no condition")
		}
		service.refuses.Store(false)
		if time.Sleep(time.Minute); fails() {
			d.Error("the condition outlasts a heartbeat that has arrived")
		}
	})
}

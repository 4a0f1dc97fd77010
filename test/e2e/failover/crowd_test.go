// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package failover

import (
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"tandem/client"
	"tandem/test/lab"
)

// With many clients a guest is loaded: its inputs are batched, and its network card is polled. Each client
// still keeps its connection and its writes when the primary dies.
func TestFailoverUnderLoad(t *testing.T) {
	t.Parallel()
	img := lab.Guest(t)
	l, _ := lab.NewCluster(t, img, "n1", "n2", "n3")
	l.Ask("n1", "create", "web", "--image", img, "--memory", "512M", "--ft", "--start",
		"--disk", "nbd://10.99.0.1:10809/web", "--network", "switch:10.99.0.1:7077")
	var v client.VMInfo
	l.Until("protected", 3*time.Minute, func() bool { v = l.VM("n1", "web"); return v.Protected })

	var clients [24]*lab.Redis
	for i := range clients {
		clients[i] = l.Database()
	}
	var writes, failed atomic.Int64
	var stop atomic.Bool
	var wg sync.WaitGroup
	var errs [len(clients)]error
	defer stop.Store(true)
	for i, c := range clients {
		wg.Go(func() {
			if errs[i] = countUp(c, fmt.Sprint("client", i), &writes, &stop); errs[i] != nil {
				failed.Add(1)
			}
		})
	}
	work := func() {
		goal := writes.Load() + 5000
		l.Until("the clients' writes", 2*time.Minute, func() bool { return writes.Load() >= goal || failed.Load() > 0 })
	}
	work()
	if err := syscall.Kill(l.PID(v.Primary.Node, "web"), syscall.SIGKILL); err != nil {
		l.Fatalf("kill the primary: %v", err)
	}
	l.Until("the failover", time.Minute, func() bool { return l.VM(v.Backup.Node, "web").Epoch > v.Epoch })
	work()
	stop.Store(true)
	wg.Wait()
	if err := errors.Join(errs[:]...); err != nil {
		l.Fatalf("%v", err)
	}
}

// countUp sets a key to one number after another until it is stopped, and checks that each write finds the last.
func countUp(c *lab.Redis, key string, writes *atomic.Int64, stop *atomic.Bool) error {
	for n, last := 0, ""; !stop.Load(); n++ {
		value := strconv.Itoa(n)
		old, err := c.Swap(key, value)
		if err != nil {
			return fmt.Errorf("%s, write %d: %w", key, n, err)
		}
		if old != last {
			return fmt.Errorf("%s has the value %q, but %q was acknowledged", key, old, last)
		}
		last = value
		writes.Add(1)
	}
	return nil
}

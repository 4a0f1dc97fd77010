// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package kvm

import (
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"tandem/internal/base/tier"
	"tandem/internal/host/control"
	"tandem/test/lab"
)

// narrowLink passes on what an address sends at so many bytes a second, and counts them.
type narrowLink struct {
	rate    int
	carried atomic.Int64
}

// to returns the address at which the link leads to another.
func (k *narrowLink) to(t *testing.T, address string) string {
	listener := lab.Must(new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0"))
	t.Cleanup(func() { _ = listener.Close() })
	go func() {
		for near, err := listener.Accept(); err == nil; near, err = listener.Accept() {
			go func() {
				defer near.Close()
				if far, err := new(net.Dialer).DialContext(t.Context(), "tcp", address); err == nil {
					go func() { _, _ = io.Copy(far, near); far.Close() }()
					k.carry(near, far)
				}
			}()
		}
	}()
	return listener.Addr().String()
}

func (k *narrowLink) carry(to io.Writer, from io.Reader) {
	for b := make([]byte, k.rate/200); ; {
		n, err := from.Read(b)
		time.Sleep(time.Duration(n) * time.Second / time.Duration(k.rate))
		if _, lost := to.Write(b[:n]); err != nil || lost != nil {
			return
		}
		k.carried.Add(int64(n))
	}
}

// With the default timers, a guest that writes faster than its link keeps its backup, and the status names the link. The link is as much
// slower than a real one as the test bed's processor is.
func TestKVMNarrowLink(t *testing.T) {
	tier.Trial(t)
	const during = 15 * time.Second
	bed := lab.NewKVMHost(t)
	guest := scribbler{pages: 1 << 17, stride: 8, rest: 200, round: 8192}.build(bed)
	if bed.CountInstructions(); !bed.HasKVM() {
		return
	}
	v, link := startWithDefaultTimers(bed, guest, "--memory", "16M"), &narrowLink{rate: 2e6}
	v.start("backup", "--dial", link.to(t, v.copies[0].address))
	v.await("the VM is protected", func() bool { return v.status().State == control.Protected })
	v.spread()
	v.await("the link is the limit", func() bool { return v.status().LinkLimits() })
	link.carried.Store(0)
	_, n := v.speed(during)
	t.Logf("%d checkpoints in %v have used %.0f %% of the link", n.Count, during, 100*float64(link.carried.Load())/during.Seconds()/float64(link.rate))
	v.checkpoints(10, func() {})
	if clones := v.status().Clones; clones != 1 {
		v.fatalf("the primary has sent %d clones", clones)
	}
	v.failOver()
}

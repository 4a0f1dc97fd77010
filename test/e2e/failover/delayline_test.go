// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package failover

import (
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"tandem/test/lab"
)

// delayLine joins a lab's switch to a second one, as a link between two buildings does. It works in user space,
// because not every kernel has netem. Each frame is delayed by half of the round trip, give or take a fifth, and
// frames keep their order.
//
//	br0 ── tap near ── this process ── tap away ── far
type delayLine struct {
	l    *lab.Lab
	trip atomic.Int64 // a time.Duration
}

// delayedFrame is on its way. Its bytes begin with a virtio header, so a large TCP segment stays in one piece.
type delayedFrame struct {
	bytes []byte
	due   time.Time
}

func newDelayLine(l *lab.Lab) *delayLine {
	l.T.Helper()
	d := &delayLine{l: l}
	l.IP("-n", l.NS(lab.World), "link", "add", "far", "up", "type", "bridge")
	near, away := d.openTap("near", "br0"), d.openTap("away", "far")
	var ways sync.WaitGroup
	for _, way := range [][2]*os.File{{near, away}, {away, near}} {
		frames := make(chan delayedFrame, 4096)
		ways.Go(func() { d.take(way[0], frames) })
		ways.Go(func() { deliver(frames, way[1]) })
	}
	l.T.Cleanup(func() {
		_, _ = near.Close(), away.Close()
		ways.Wait()
	})
	return d
}

func (d *delayLine) openTap(name, bridge string) *os.File {
	d.l.T.Helper()
	var fd int
	d.l.Must(d.l.Inside(lab.World, func() error {
		request, err := unix.NewIfreq(name)
		if err != nil {
			return err
		}
		if fd, err = unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0); err != nil {
			return err
		}
		request.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI | unix.IFF_VNET_HDR)
		return unix.IoctlIfreq(fd, unix.TUNSETIFF, request)
	}))
	d.l.Must(unix.IoctlSetInt(fd, unix.TUNSETOFFLOAD, unix.TUN_F_CSUM|unix.TUN_F_TSO4))
	d.l.IP("-n", d.l.NS(lab.World), "link", "set", name, "master", bridge, "up")
	return os.NewFile(uintptr(fd), name)
}

// take reads frames until the tap is closed.
func (d *delayLine) take(tap *os.File, frames chan<- delayedFrame) {
	defer close(frames)
	buffer := make([]byte, 128<<10)
	for {
		n, err := tap.Read(buffer)
		if err != nil {
			return
		}
		delay := float64(d.trip.Load()) / 2 * (0.8 + 0.4*rand.Float64())
		frames <- delayedFrame{slices.Clone(buffer[:n]), time.Now().Add(time.Duration(delay))}
	}
}

// deliver writes each frame when it is due. It sleeps in the kernel, because Go's timers are up to a millisecond late.
func deliver(frames <-chan delayedFrame, tap *os.File) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	for f := range frames {
		for left := time.Until(f.due); left > 0; left = time.Until(f.due) {
			span := unix.NsecToTimespec(int64(left))
			_ = unix.Nanosleep(&span, nil) // after a signal it sleeps again
		}
		_, _ = tap.Write(f.bytes) // a link may lose a frame
	}
}

// separate puts one host a round trip away from all others and from the clients. With 0 no frame passes the line.
func (d *delayLine) separate(host string, trip time.Duration) {
	d.l.T.Helper()
	d.trip.Store(int64(trip))
	world := d.l.NS(lab.World)
	for _, m := range d.l.Members {
		bridge := "br0"
		if m == host && trip > 0 {
			bridge = "far"
		}
		d.l.IP("-n", world, "link", "set", "v-"+m, "master", bridge)
	}
	for _, bridge := range []string{"br0", "far"} {
		d.l.IP("-n", world, "link", "set", bridge, "type", "bridge", "fdb_flush")
	}
}

// SPDX-License-Identifier: Apache-2.0

// Package tap is a network device's port on the host's own network: a tap of
// Linux, which may be a port of a bridge (design §7).
//
//	host's network ── bridge ── tap ── file descriptor ── replica
//
// Frames cross the file descriptor behind virtio's net header, so partial
// checksums and TCP segments of up to 64 KiB pass in both directions as they
// are: one system call stands for some forty frames of the wire. What a guest's
// driver can't take the replica finishes and cuts itself.
//
// A tap begins silent. It has no carrier: the bridge sends nothing to it, and
// nothing is read or written. So a backup can hold its tap ready, and learns at
// its start, not at a failover, what is wrong with it. Start plugs it in. In a
// cluster a tap also sends test frames all the time, a backup's too (rehearse.go).
//
// Nobody fences a tap: the host that it belongs to may be out of reach. That an
// old primary is silent is the Output Rule's doing, with its lease (design §5,
// rule 3).
//
// # Why is a tap device not fenced?
//
// A bridge cannot close a port on another host, and that host may be unreachable. It does not need to: a primary
// releases output only with a valid lease or after winning a claim (design §5, rule 3). At worst, a frame that was
// already on its way into the kernel arrives late, which Ethernet has always allowed. A late disk write would do harm,
// so disks are fenced.
//
// # Why does a replica open its own tap device?
//
// Passing descriptors from the daemon would need a protocol, and a replica started by hand would work differently.
// Instead the replica starts with CAP_NET_ADMIN and drops it before the guest's first instruction. Until then it reads
// the operator's flags, the image's manifest and its keys.
package tap

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"unicode"

	"golang.org/x/sys/cpu"
	"golang.org/x/sys/unix"

	"tandem/internal/core/vswitch"
	"tandem/internal/host"
	"tandem/internal/host/offload"
	"tandem/internal/machine/event"
	"tandem/internal/machine/packet"
)

// Config says which device.
type Config struct {
	Name   string
	Bridge string // to be a port of; empty for none, or for what it is already
	MTU    int    // of the guest, in bytes; 0 for the bridge's, or what the device has
	// MAC is the guest's. The host's end of a new device gets one like it.
	MAC vswitch.MAC
	// VLAN is the tag of all frames that pass, or 0. The caller adds and removes it.
	VLAN uint16
}

// Parse reads NAME[,bridge=BRIDGE][,mtu=BYTES].
func Parse(s string) (c Config, err error) {
	name, rest, more := strings.Cut(s, ",")
	c.Name = name
	for more {
		var option string
		option, rest, more = strings.Cut(rest, ",")
		key, value, _ := strings.Cut(option, "=")
		switch {
		case key == "bridge" && validName(value):
			c.Bridge = value
		case key == "mtu":
			if c.MTU, err = strconv.Atoi(value); err != nil || c.MTU < minMTU || c.MTU > maxMTU {
				return c, fmt.Errorf("tap:%s: mtu %s: give %d to %d", s, value, minMTU, maxMTU)
			}
		default:
			return c, fmt.Errorf("tap:%s: %q is unknown: use tap:NAME[,bridge=BRIDGE][,mtu=BYTES][,mac=ADDRESS][,vlan=ID]", s, option)
		}
	}
	if !validName(c.Name) {
		return c, fmt.Errorf("tap:%s: give the device a name of 1 to %d characters without /, white space and control characters", s, unix.IFNAMSIZ-1)
	}
	return c, nil
}

// IPv4 needs 68 bytes (RFC 791); virtio's field has 16 bits.
const (
	minMTU = 68
	maxMTU = 65535
)

// validName is the kernel's own rule, and no % which it would put a number in for. The kernel ends a name at a
// zero byte, so such a name would be another device's.
func validName(s string) bool {
	return s != "" && len(s) < unix.IFNAMSIZ && s != "." && s != ".." && !strings.ContainsAny(s, "/:% ") && !strings.ContainsFunc(s, unicode.IsControl)
}

const (
	clonePath = "/dev/net/tun"

	headerLen = packet.OffloadLen

	// What may be left to be done to frames that the kernel gives us. Those with
	// ECN it cuts itself, as our device never offers them.
	offloads = tunCSum | tunTSO4 | tunTSO6
	tunCSum  = 0x01
	tunTSO4  = 0x02
	tunTSO6  = 0x04
)

// Loop is where the goroutine that uses a Tap waits.
type Loop = host.Waker

// Tap is an open device; it implements world.Network. Its methods are for one
// goroutine.
type Tap struct {
	cfg   Config
	index int
	fd    int // Go's poller doesn't know it, and so wakes no thread for a frame

	loop     *Loop       // nil until Start
	input    *host.Input // nil while the loop doesn't read the device itself
	withdraw func()      // removes the task from the offload thread

	up      atomic.Bool   // the operator has not set it down
	gone    atomic.Bool   // it was deleted
	watched chan struct{} // closed at the end, for the watcher
	dropped atomic.Uint64

	incoming, outgoing *offload.Queue[event.Frame]

	_     cpu.CacheLinePad // the offload thread writes what follows in every round
	mu    sync.Mutex       // held by the thread that reads or writes the device
	buf   []byte
	arena event.Arena

	started    bool      // frames are for the guest
	echoers    []*echoer // for the card's VLAN, and then for each of the guest's tags; none without Rehearse
	rehearsing sync.WaitGroup
}

// Open makes the device or takes one that was made for us, and joins it to its
// bridge. It stays silent until Start.
func Open(cfg Config) (*Tap, error) {
	fd, err := attach(cfg)
	if err != nil {
		return nil, err
	}
	t := &Tap{cfg: cfg, fd: fd, watched: make(chan struct{}), buf: make([]byte, headerLen+vswitch.MaxFrame),
		incoming: offload.NewQueue[event.Frame](maxIncoming), outgoing: offload.NewQueue[event.Frame](maxOutgoing)}
	if err = t.setCarrier(false); err == nil {
		err = t.join()
	}
	if err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return t, nil
}

// attach opens the device; if there is none of that name the kernel makes one,
// which lives as long as the descriptor is open.
func attach(cfg Config) (int, error) {
	fd, err := unix.Open(clonePath, unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, explain(cfg, "open "+clonePath, err)
	}
	if err := configure(fd, cfg); err != nil {
		unix.Close(fd)
		return -1, err
	}
	return fd, nil
}

func configure(fd int, cfg Config) error {
	req, err := unix.NewIfreq(cfg.Name)
	if err != nil {
		return fmt.Errorf("tap:%s: %w", cfg.Name, err)
	}
	req.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI | unix.IFF_VNET_HDR)
	for _, step := range []struct {
		what string
		err  func() error
	}{
		{"attach", func() error { return unix.IoctlIfreq(fd, unix.TUNSETIFF, req) }},
		{"header size", func() error { return unix.IoctlSetPointerInt(fd, unix.TUNSETVNETHDRSZ, headerLen) }},
		{"byte order", func() error { return unix.IoctlSetPointerInt(fd, unix.TUNSETVNETLE, 1) }},
		{"offloads", func() error { return unix.IoctlSetInt(fd, unix.TUNSETOFFLOAD, offloads) }},
	} {
		if err := step.err(); err != nil {
			return explain(cfg, step.what, err)
		}
	}
	return nil
}

// explain turns the kernel's answer into what an operator can do about it.
func explain(cfg Config, what string, err error) error {
	remedy := "check that this kernel supports tap devices (CONFIG_TUN)"
	switch {
	case errors.Is(err, unix.ENOENT), errors.Is(err, unix.ENODEV), errors.Is(err, unix.ENXIO):
		remedy = "load the driver with `modprobe tun`; in a container, grant access to the device " + clonePath
	case errors.Is(err, unix.EACCES) && what == "open "+clonePath:
		remedy = "let every user open it, as udev does: `chmod 666 " + clonePath + "`; the kernel still requires CAP_NET_ADMIN to create a device"
	case errors.Is(err, unix.EPERM), errors.Is(err, unix.EACCES):
		remedy = fmt.Sprintf("run as root or with CAP_NET_ADMIN, or have root create the device once: `ip tuntap add dev %s mode tap user $USER`", cfg.Name) + enslave(cfg)
	case errors.Is(err, unix.EBUSY):
		remedy = "another process is using it: give each copy of each VM its own tap device"
	case errors.Is(err, unix.EINVAL) && what == "attach":
		remedy = "a device with that name exists and is not a single-queue tap: choose another name"
	}
	return fmt.Errorf("tap:%s: %s: %w: %s", cfg.Name, what, err, remedy)
}

func enslave(cfg Config) string {
	if cfg.Bridge == "" {
		return fmt.Sprintf(" and `ip link set %s up`", cfg.Name)
	}
	return fmt.Sprintf(" and `ip link set %s master %s up`", cfg.Name, cfg.Bridge)
}

// Start plugs the device in. The loop is woken as frames arrive or the link changes.
func (t *Tap) Start(loop *Loop) error {
	if err := t.watch(loop.Wake); err != nil {
		return err
	}
	if err := t.setCarrier(true); err != nil {
		return err
	}
	t.awaitForwarding()
	t.mu.Lock()
	if t.started = true; len(t.echoers) > 0 {
		t.discard()
	}
	t.mu.Unlock()
	t.loop = loop
	t.withdraw = loop.Offload().Add(t.exchange)
	return nil
}

// setCarrier says whether a cable is plugged in. Linux before 5.0 can't be told;
// there a silent tap is a port at which nobody listens.
func (t *Tap) setCarrier(on bool) error {
	value := 0
	if on {
		value = 1
	}
	err := unix.IoctlSetPointerInt(t.fd, unix.TUNSETCARRIER, value)
	if err != nil && !errors.Is(err, unix.EINVAL) && !errors.Is(err, unix.ENOTTY) {
		return fmt.Errorf("tap:%s: carrier: %w", t.cfg.Name, err)
	}
	return nil
}

// Mark and Logged implement world.Network: a bridge keeps nothing for anybody.
func (t *Tap) Mark() uint64  { return 0 }
func (t *Tap) Logged(uint64) {}

// Fenced implements world.Network: nobody can shut a tap.
func (t *Tap) Fenced() bool { return false }

// Up implements world.Network: the operator has not set the device down, and it
// exists.
func (t *Tap) Up() bool { return t.up.Load() }

// Dropped counts frames that the kernel did not take, or gave malformed.
func (t *Tap) Dropped() uint64 { return t.dropped.Load() }

// Close unplugs the device; the kernel removes it if it made it for us.
func (t *Tap) Close() error {
	if t.loop != nil {
		t.withdraw()
		t.transmit()
	}
	if t.input != nil {
		t.input.Close()
	}
	close(t.watched)
	t.rehearsing.Wait()
	return unix.Close(t.fd)
}

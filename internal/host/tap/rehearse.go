// SPDX-License-Identifier: Apache-2.0

package tap

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"tandem/internal/core/vswitch"
)

// Rehearse sends test frames (vswitch.Echo) through the tap from now on, with a MAC address of their own. host is this
// machine's name, and size the guest's MTU. A backup's tap gets a carrier for that, and drops all other frames until Start.
func (t *Tap) Rehearse(host string, size int) error {
	if err := t.setCarrier(true); err != nil {
		return err
	}
	t.awaitForwarding()
	sum := sha256.Sum256([]byte(host + "/" + t.cfg.Name))
	t.mu.Lock()
	defer t.mu.Unlock()
	t.echoers = []*echoer{{host: host, mac: vswitch.MAC{0x02, 'p', sum[0], sum[1], sum[2], sum[3]}, Echoes: Echoes{Size: size}}}
	t.rehearsing.Go(func() {
		for pause := time.Duration(0); ; pause = echoAgain {
			select {
			case <-t.watched:
				return
			case now := <-time.After(pause):
				t.sendEchoes(now)
			}
		}
	})
	return nil
}

func (t *Tap) sendEchoes(now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.started {
		t.discard()
	}
	for _, e := range t.echoers {
		if e.due(now) {
			t.sendRound(e, now)
		}
	}
}

// sendRound sends the test frames of one VLAN. t.mu is held.
func (t *Tap) sendRound(of *echoer, now time.Time) {
	fds := []unix.PollFd{{Fd: int32(t.fd), Events: unix.POLLIN}}
	_, _ = unix.Poll(fds, 0) // after an error the round counts
	for _, e := range of.round(now, t.started && fds[0].Revents&unix.POLLIN != 0) {
		if err := t.write(vswitch.OnVLAN(e.Frame(), cmp.Or(t.cfg.VLAN, of.VLAN))); errors.Is(err, unix.EBADFD) {
			t.gone.Store(true)
		}
	}
}

// maxDiscarded is more than the queue of a tap holds. A flood can't keep discard from returning.
const maxDiscarded = 4096

// discard reads what has arrived before the tap is in use. t.mu is held.
func (t *Tap) discard() {
	for range maxDiscarded {
		n, err := unix.Read(t.fd, t.buf)
		if err != nil {
			return
		}
		t.takeEcho(t.buf[:n])
	}
}

// takeEcho reports whether what was read is a test frame, which no guest is to see. t.mu is held.
func (t *Tap) takeEcho(b []byte) bool {
	frame := b[min(headerLen, len(b)):]
	e, is := vswitch.ParseEcho(frame)
	if !is {
		return false
	}
	for _, of := range t.echoers {
		if vswitch.VLAN(frame) == cmp.Or(t.cfg.VLAN, of.VLAN) {
			of.receive(e, time.Now())
		}
	}
	return true
}

// maxEchoVLANs bounds the test frames that a guest causes by using ever new tags.
const maxEchoVLANs = 32

// RehearseVLAN sends test frames also in a VLAN that the guest tags its frames with.
func (t *Tap) RehearseVLAN(vlan uint16) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := len(t.echoers); t.cfg.VLAN == 0 && n > 0 && n <= maxEchoVLANs && !slices.ContainsFunc(t.echoers, func(e *echoer) bool { return e.VLAN == vlan }) {
		first := t.echoers[0]
		t.echoers = append(t.echoers, &echoer{host: first.host, mac: first.mac, Echoes: Echoes{VLAN: vlan, Size: first.Size}})
	}
}

// SetEchoSize corrects the size of the test frames, once the guest's MTU is known.
func (t *Tap) SetEchoSize(size int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, e := range t.echoers {
		if size > e.Size { // smaller frames have proved nothing about these
			e.Answered, e.full = time.Time{}, false
		}
		e.Size = size
	}
}

// Echoes returns what has come of the test frames in each VLAN. Any goroutine may call it.
func (t *Tap) Echoes() (list []Echoes, deleted bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, of := range t.echoers {
		e := of.Echoes
		e.Responders = slices.Clone(e.Responders)
		list = append(list, e)
	}
	return list, t.gone.Load()
}

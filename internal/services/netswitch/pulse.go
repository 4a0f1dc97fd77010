// SPDX-License-Identifier: Apache-2.0

package netswitch

import (
	"context"
	"maps"
	"sync"
	"time"

	"tandem/internal/machine/event"
)

// A server that serves the clients of a switch reaches that switch. So the switch can pass on signs of life between servers
// that hear each other on no network.

const (
	pulseSize = 32
	// A switch remembers maxPulses servers, each for pulseLife.
	maxPulses, pulseLife = 1024, time.Minute
)

// ExchangePulses leaves a server's pulse at a switch, and returns how long ago another server has left its own. It fails if that
// server has not done so within the last minute.
func ExchangePulses(ctx context.Context, addr string, own, other [pulseSize]byte) (time.Duration, error) {
	b := le.AppendUint16(append(begin(nil, messagePulse), magic...), protocolVersion)
	c, a, err := request(ctx, addr, end(append(append(b, own[:]...), other[:]...), 0))
	if err != nil {
		return 0, err
	}
	return time.Duration(a.epoch) * time.Millisecond, c.Close()
}

// pulses are the times at which the servers have last left theirs.
type pulses struct {
	mu   sync.Mutex
	last map[[pulseSize]byte]time.Time
}

func (p *pulses) answer(b []byte, now time.Time) answer {
	if len(b) != 6+2*pulseSize || string(b[:4]) != magic || le.Uint16(b[4:]) != protocolVersion {
		return answer{status: statusRefused, reason: "malformed pulse: use the same tandem release for the servers and the switch"}
	}
	own, other := [pulseSize]byte(b[6:]), [pulseSize]byte(b[6+pulseSize:])
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.last == nil {
		p.last = map[[pulseSize]byte]time.Time{}
	}
	maps.DeleteFunc(p.last, func(_ [pulseSize]byte, at time.Time) bool { return now.Sub(at) > pulseLife })
	if _, known := p.last[own]; known || len(p.last) < maxPulses {
		p.last[own] = now
	}
	at, heard := p.last[other]
	if !heard {
		return answer{status: statusRefused, reason: "the other server has not been heard"}
	}
	return answer{epoch: event.Epoch(now.Sub(at).Milliseconds())}
}

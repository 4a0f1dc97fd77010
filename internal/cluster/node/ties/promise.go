// SPDX-License-Identifier: Apache-2.0

package ties

import (
	"context"
	"time"

	"tandem/internal/cluster/registry"
)

// That a server is off does not show what it did before. After a cut cable, its primary may have acknowledged writes alone.
// So a server that can fence the other asks it every second for a promise: the other has not used its reservations, and will
// neither use nor release them for PromiseTime. If it is proven to be off within that time, the backups lack nothing.

// PromiseTime is how long a promise binds, unless the other server waives it.
const PromiseTime = 25 * time.Second

// Promise has the reservations that a server leaves as they are, by VM.
type Promise map[string]registry.Claim

// Promise answers the other server.
func (k *Keeper) Promise(context.Context) (Promise, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	promise := Promise{}
	k.answered = time.Now()
	for vm, h := range k.held {
		if h.ending || k.isUsed(vm, h.Claim) {
			continue
		}
		if !h.Promised {
			h.Promised = true
			if err := k.saveHolds(); err != nil {
				h.Promised = false
				return nil, err
			}
		}
		promise[vm], h.boundUntil = h.Claim, k.answered.Add(PromiseTime)
	}
	return promise, nil
}

// Answered returns when the other server may last have got a promise.
func (k *Keeper) Answered() time.Time {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.answered
}

// Unbind ends all promises, because the server that had them is proven to be off.
func (k *Keeper) Unbind() {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, h := range k.held {
		h.boundUntil = time.Time{}
	}
	k.local.Kick()
}

func (h *hold) isFree() bool { return time.Now().After(h.boundUntil) }

// endPromise stops promising a VM's reservation. It reports whether the last promise has expired or is waived.
func (k *Keeper) endPromise(ctx context.Context, vm string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	h := k.held[vm]
	if h == nil {
		return true
	}
	if h.ending = true; h.isFree() {
		return true
	}
	k.mu.Unlock()
	partner, exists := k.records.Newest().Partner(k.records.Self())
	waived := exists && k.peers.AskPeer(ctx, partner, time.Second, "DELETE", "promise/"+vm, nil, nil) == nil
	if k.mu.Lock(); waived {
		h.boundUntil = time.Time{}
	}
	return h.isFree()
}

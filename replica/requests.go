// SPDX-License-Identifier: Apache-2.0

package replica

// requestID is how this copy numbers what it asks of a disk. The highest bits say what for, the
// others count.
type requestID uint64

// What a request is for.
const (
	forGuest  requestID = 0       // 0…: the machine asked
	forResync requestID = 1 << 63 // 100…: a new backup's disk is brought up to date
	forVerify requestID = 5 << 61 // 101…: the copies of a disk are compared and repaired
	forGrowth requestID = 3 << 62 // 110…: a disk becomes larger
	forFreeze requestID = 7 << 61 // 111…: a disk keeps what it holds, for the snapshot of that number; stores know it by this ID
)

// maxSnapshot is the greatest number of a snapshot.
const maxSnapshot = 1<<61 - 1

// number returns the ID of the nth request for a purpose.
func (p requestID) number(n uint64) uint64 { return uint64(p) | n }

// purposeOf returns what a request is for.
func purposeOf(id uint64) requestID {
	for _, p := range [...]requestID{forFreeze, forGrowth, forVerify, forResync} {
		if requestID(id) >= p {
			return p
		}
	}
	return forGuest
}

// perBoot is how many requests a machine makes at most. What was begun on a disk of our own
// for one that has diverged is not the next one's: see boot.
const perBoot = 1 << 40

// guestID returns the ID of what the machine calls id.
func (r *Replica) guestID(id uint64) uint64 { return r.boots*perBoot + id }

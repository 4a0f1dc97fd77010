// SPDX-License-Identifier: Apache-2.0

package replica

// requestID numbers this copy's disk requests. The highest bits give the purpose, and the others count.
type requestID uint64

// What a request is for.
const (
	forGuest   requestID = 0       // 000…: the machine asked
	forSettle  requestID = 2 << 61 // 010…: a disk that the guest does not flush is flushed
	forArchive requestID = 3 << 61 // 011…: a disk is read for a base of the archive
	forResync  requestID = 1 << 63 // 100…: a new backup's disk is brought up to date
	forVerify  requestID = 5 << 61 // 101…: the copies of a disk are compared and repaired
	forGrowth  requestID = 3 << 62 // 110…: a disk becomes larger
	forFreeze  requestID = 7 << 61 // 111…: a disk keeps what it holds, for the snapshot of that number; stores know it by this ID
)

// maxSnapshot is the greatest number of a snapshot.
const maxSnapshot = 1<<61 - 1

// number returns the ID of the nth request for a purpose.
func (p requestID) number(n uint64) uint64 { return uint64(p) | n }

// purposeOf returns what a request is for.
func purposeOf(id uint64) requestID {
	for _, p := range [...]requestID{forFreeze, forGrowth, forVerify, forResync, forArchive, forSettle} {
		if requestID(id) >= p {
			return p
		}
	}
	return forGuest
}

// perBoot is the largest number of requests of one boot. It keeps the requests of a machine that has diverged apart from those
// of the next one.
const perBoot = 1 << 40

// guestID converts the machine's number of a request to the ID that the disk sees.
func (r *Replica) guestID(id uint64) uint64 { return r.boots*perBoot + id }

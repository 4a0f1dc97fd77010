// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"errors"
	"net/http"
	"strings"
)

// Reason names an error for programs, such as "no-such-vm" or "conflict". Its text may change, and its reason does not.
type Reason string

// Reasons that say more than their status code.
const (
	OutOfScope        Reason = "out-of-scope"       // the token is limited to other VMs
	VMExists          Reason = "vm-exists"          // the name is taken
	NeedsConfirmation Reason = "needs-confirmation" // the request is carried out only with force
	Outdated          Reason = "outdated"           // the VM has another version than the one in If-Match
	TaskConflict      Reason = "task-conflict"      // another task is using the VM
	DeletionProtected Reason = "deletion-protected" // the VM has deletion protection
	TokenRevoked      Reason = "token-revoked"      // a token of a cluster backup has been revoked since
	NotYet            Reason = "not-yet"            // a wait has timed out
	FillingFailed     Reason = "filling-failed"     // a wait is pointless, because the VM's disks are incomplete
)

// Is reports whether an error has this reason.
func (r Reason) Is(err error) bool {
	var f Failure
	return errors.As(err, &f) && f.Why() == r
}

// NoSuch is the reason for a name that is unknown.
func NoSuch(what string) Reason { return reasonOf("no such " + what) }

func reasonOf(words string) Reason {
	return Reason(strings.ReplaceAll(strings.ToLower(words), " ", "-"))
}

// Why returns the reason, or else the name of the status code.
func (f Failure) Why() Reason { return cmp.Or(f.Reason, reasonOf(http.StatusText(f.Code))) }

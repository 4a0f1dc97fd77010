// SPDX-License-Identifier: Apache-2.0

package api

import (
	"cmp"
	"net/http"
	"strings"
)

// Reason names an error for programs, such as "no-such-vm" or "conflict". Its text may change, and its reason does not.
type Reason string

// NoSuch is the reason for a name that is unknown.
func NoSuch(what string) Reason { return reasonOf("no such " + what) }

func reasonOf(words string) Reason {
	return Reason(strings.ReplaceAll(strings.ToLower(words), " ", "-"))
}

func (f Failure) reason() Reason { return cmp.Or(f.Reason, reasonOf(http.StatusText(f.Code))) }

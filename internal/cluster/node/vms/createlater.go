// SPDX-License-Identifier: Apache-2.0

package vms

import (
	"errors"

	"tandem/internal/cluster/node/bootfiles"
)

// A VM that is created without being started may need a bridge or memory that its hosts get later.

// noRoomError means that no host is large enough for a VM.
type noRoomError struct{ error }

func (e noRoomError) Unwrap() error { return e.error }

// startsLater reports whether the VM is only to be created, so that no host has to be able to run it yet.
func startsLater(q creation) bool { return !q.Start && !q.DryRun }

// warnIfStartsLater turns the lack of a bridge or of room into a warning, if the VM is not started now.
func warnIfStartsLater(q creation, warnings []string, err error) ([]string, error) {
	if startsLater(q) && (errors.Is(err, bootfiles.ErrNoBridge) || errors.As(err, new(noRoomError))) {
		return append(warnings, q.Name+" cannot start yet: "+err.Error()), nil
	}
	return warnings, err
}

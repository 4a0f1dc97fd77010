// SPDX-License-Identifier: Apache-2.0

// Package release has the one number by which programs decide whether they can work together. A running cluster upgrades one
// release at a time, so a program works with the release before its own and with the one after it.
package release

import "fmt"

// Number is 11 for the releases 0.11.x. It is 0 for a program that is too old to name its release.
type Number int

const (
	// Current is the release of this program.
	Current Number = 12
	// Oldest is the oldest release that may run beside this program.
	Oldest = Current - 1
)

// Of returns the release of a program's version, such as "0.10.0-dev (6a821f5)", or 0 if that is no version.
func Of(version string) Number {
	var n Number
	if _, err := fmt.Sscanf(version, "0.%d", &n); err != nil {
		return 0
	}
	return n
}

func (n Number) String() string { return fmt.Sprintf("0.%d", int(n)) }

// Supported reports whether this program works with a program of release n.
func (n Number) Supported() bool { return Oldest <= n && n <= Current+1 }

// Check returns a *Mismatch unless this program works with peer, which has release n. peer names a machine, a copy or a directory.
func Check(peer string, n Number) error {
	if n.Supported() {
		return nil
	}
	return &Mismatch{peer, n}
}

// Mismatch is the error for a peer that is more than one release older or newer than this program.
type Mismatch struct {
	Peer    string
	Release Number
}

func (m *Mismatch) Error() string {
	if m.Release > Current {
		return fmt.Sprintf("%s has release %v, which is too new for release %v: install release %[2]v", m.Peer, m.Release, Current)
	}
	if m.Release == 0 {
		return fmt.Sprintf("%s has a release before %v, which is too old for release %v: install release %[2]v first", m.Peer, Oldest, Current)
	}
	return fmt.Sprintf("%s has release %v, which is too old for release %v: install release %v first, and upgrade one release at a time", m.Peer, m.Release, Current, m.Release+1)
}

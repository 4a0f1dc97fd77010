// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"testing"

	"tandem/internal/base/release"
)

// The program's version has the release that it names to its peers.
func TestVersionHasRelease(t *testing.T) {
	if got := release.Of(version); got != release.Current {
		t.Errorf("the version %s has release %v, and release.Current is %v", version, got, release.Current)
	}
}

// SPDX-License-Identifier: Apache-2.0

package release

import (
	"fmt"
	"strings"
	"testing"
)

// A version names its release, with or without a suffix.
func TestOf(t *testing.T) {
	for version, want := range map[string]Number{"0.9.0": 9, "0.10.0-dev (6a821f5)": 10, "0.11.2": 11, "": 0, "devel": 0} {
		if got := Of(version); got != want {
			t.Errorf("Of(%q) = %d, want %d", version, got, want)
		}
	}
}

// The neighbouring releases pass. For any other, the error says which release to install.
func TestCheck(t *testing.T) {
	for n, want := range map[Number]string{
		0:           fmt.Sprintf("b has a release before %v, which is too old", Oldest),
		8:           "install release 0.9 first",
		Current - 2: fmt.Sprintf("install release %v first", Oldest),
		Current - 1: "",
		Current:     "",
		Current + 1: "",
		Current + 2: fmt.Sprintf("too new for release %v: install release %v", Current, Current+2),
	} {
		if err := Check("b", n); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("release %v: %v, want %q", n, err, want)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package main

import (
	"strings"
	"testing"
)

// Flags that make no sense are refused with what would.
func TestFlags(t *testing.T) {
	for _, c := range []struct{ args, want string }{
		{"--rounds 0", "at least 1"},
		{"--only calls,cals", "no such row"},
		{"calls", "--only"},
		{"--engines bochs", "no such engine"},
		{"--engines tandem --tandem ./none", "make build"},
		{"--engines qemu --qemu ./none", "apt-get install qemu-system-misc"},
		{"--engines tandem-replay --tandem ./none", "engine tandem-record"}, // which a replay needs
	} {
		o, err := parse(strings.Fields(c.args))
		if err == nil {
			_, err = choose(&o)
		}
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.args, err, c.want)
		}
	}
}

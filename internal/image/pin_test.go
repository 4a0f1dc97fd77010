// SPDX-License-Identifier: Apache-2.0

package image

import (
	"strings"
	"testing"
)

// Pinning another image says what stays as it is on the VM's disk.
func TestPinWarning(t *testing.T) {
	small, newer := Manifest{Kind: KindDebian, KernelVersion: "6.1"}, Manifest{Kind: KindDebian, KernelVersion: "6.2"}
	container, server := Manifest{Kind: KindOCI}, Manifest{Kind: KindDebian, Loader: "grub.cfg"}
	for want, pair := range map[string][2]Manifest{
		"": {small, small}, "install linux-image-6.2": {small, newer}, "is not replaced": {container, container}, "its own disk": {server, server}, "modules": {},
	} {
		if got := PinWarning(pair[0], pair[1]); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

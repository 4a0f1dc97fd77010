// SPDX-License-Identifier: Apache-2.0

package assemble

import (
	"bytes"
	"cmp"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"

	"tandem/internal/host"
	"tandem/internal/host/nic"
	"tandem/internal/image"
)

// NetworkIndex numbers a VM's network devices for their MAC addresses.
const NetworkIndex = 0

// shared reports a network on which others see a MAC address that is derived from the VM's.
func (v *Settings) shared() bool {
	return slices.ContainsFunc(v.Spec.Cards, func(c nic.Card) bool { return c.Shared() && c.MAC == [6]byte{} })
}

// chooseMAC gives a VM of tandem run its MAC address. It follows from --name, as for any VM.
// Without one it follows from the image's folder and this host: a copy of the image is
// another VM, and one that starts again is the same.
//
// What earlier programs made has run as "vm", and its guest may know its card by that
// address: it keeps it unless another VM of this host has it as it starts. From then on it has its
// own, which a file remembers.
func (v *Settings) chooseMAC(img *image.Image, named bool) {
	v.mac = nic.MAC(v.Name, NetworkIndex)
	for i, c := range v.cards() {
		if named || c.MAC == v.Spec.Cards[i].MAC { // its address is given
			holdMAC(c)
		}
	}
	if named {
		return
	}
	place := v.place(img)
	own := nic.MAC(place, 0)
	first := (img == nil || img.Manifest.DiskTime.IsZero()) && !hasOwn(own)
	if first && (!v.shared() || nic.HoldMAC(v.mac)) {
		if v.shared() {
			nic.HoldMAC(own) // so that a second one of this place is known as such
		}
		return
	}
	for i := 0; ; i++ {
		v.mac = nic.MAC(place, i)
		if !v.shared() || i == 255 || nic.HoldMAC(v.mac) {
			if first && i == 0 {
				noteOwn(own)
			}
			if first || i > 0 {
				fmt.Fprintf(os.Stderr, "tandem: another VM without a --name runs on this host, so this VM gets the MAC address %v; give it a --name for an address that never changes\n", net.HardwareAddr(v.mac[:]))
			}
			return
		}
	}
}

// holdMAC tells of another VM with an address that is given.
func holdMAC(c nic.Card) {
	if c.Shared() && !nic.HoldMAC(c.MAC) {
		fmt.Fprintf(os.Stderr, "tandem: another VM on this host also has the MAC address %v: give one of them a different --name, or keep them on separate networks, or choose another address with mac=\n", c.MAC)
	}
}

// hasOwn reports an unnamed VM that has had to take an address of its own. What can't be
// noted is forgotten.
func hasOwn(mac [6]byte) bool {
	_, err := os.Stat(filepath.Join(host.StateOf("tandem-run"), fmt.Sprintf("%x", mac)))
	return err == nil
}

func noteOwn(mac [6]byte) {
	if dir := host.StateOf("tandem-run"); os.MkdirAll(dir, 0o700) == nil {
		_ = os.WriteFile(filepath.Join(dir, fmt.Sprintf("%x", mac)), nil, 0o600)
	}
}

// place is a name for what an unnamed VM is started from, on this host.
func (v *Settings) place(img *image.Image) string {
	var path string
	switch {
	case img != nil:
		path = img.Dir
	case len(v.Spec.Disks) > 0:
		path = v.Spec.Disks[0].String()
	default:
		path = cmp.Or(v.Spec.Kernel, v.Spec.Firmware)
	}
	if whole, err := filepath.Abs(path); err == nil {
		path = whole
	}
	if real, err := filepath.EvalSymlinks(path); err == nil {
		path = real
	}
	host, _ := os.ReadFile("/etc/machine-id")
	if len(host) == 0 {
		name, _ := os.Hostname()
		host = []byte(name)
	}
	return string(bytes.TrimSpace(host)) + "\x00" + path // no --name has a zero
}

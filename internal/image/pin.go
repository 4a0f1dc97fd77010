// SPDX-License-Identifier: Apache-2.0

package image

// PinWarning says what a VM does not get when it boots another image with the disk that it has, or returns "".
// A manifest that is not known is empty.
func PinWarning(old, next Manifest) string {
	switch {
	case old.Kind == KindOCI || next.Kind == KindOCI:
		return "only the kernel changes: the container's program is on the VM's disk, and is not replaced; " +
			"to update a container and keep its data, run it in an image from tandem image build --compose"
	case old.Loader != "" && next.Loader != "":
		return "the VM still boots the kernel on its own disk: install a new one in the guest"
	case next.Kind == "":
		return "a new kernel's modules and a new container's program do not reach the VM's disk"
	case next.KernelVersion != "" && old.KernelVersion != next.KernelVersion:
		return "the new kernel's modules do not reach the VM's disk: if the guest loads any, as Docker and nftables do, install linux-image-" +
			next.KernelVersion + " in it before you restart it"
	}
	return ""
}

// SPDX-License-Identifier: Apache-2.0

package assemble

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/pflag"

	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/nic"
	"tandem/internal/host/ram"
	"tandem/internal/host/volume"
	"tandem/internal/image"
	"tandem/internal/machine"
	"tandem/internal/services/netswitch"
)

// LeftToImage returns the settings whose defaults an imported machine's values replace.
func LeftToImage(f *pflag.FlagSet) []string {
	return slices.DeleteFunc([]string{"cpus", "memory"}, f.Changed)
}

// Adopt gives a VM of tandem run the hardware of the machine that its image was imported from.
func (v *Settings) Adopt(img *image.Image, f *pflag.FlagSet) error {
	if img == nil {
		return nil
	}
	v.Spec.Disks = slices.Concat(volume.ParseAll(img.MoreDisks), v.Spec.Disks)
	v.Spec.Adopt(v.Version.hardwareOf(img), LeftToImage(f))
	if err := vmspec.Check(v.Spec.Text(), v.In); err != nil {
		return usageError{fmt.Errorf("with the hardware of the image %s: %w", img.Dir, err)}
	}
	return nil
}

// OpenImage opens an image by name or path.
func OpenImage(arg string) (*image.Image, error) {
	s, err := image.StoreOf(arg)
	if err != nil {
		return nil, err
	}
	return s.Open(arg)
}

// Start makes the machine that the flags describe, of an image if one is given.
func (v *Settings) Start(images []string, flags *pflag.FlagSet) (vm VM, m *machine.Machine, memory *ram.RAM, err error) {
	var img *image.Image
	if len(images) == 1 {
		if img, err = OpenImage(images[0]); err != nil {
			return vm, nil, nil, err
		}
	}
	if err := v.Adopt(img, flags); err != nil {
		return vm, nil, nil, err
	}
	named := flags.Changed("name")
	v.chooseMAC(img, named)
	if !named {
		v.identity = v.place(img)
	}
	if vm, err = v.Build(img); err != nil {
		return vm, nil, nil, err
	}
	vm.openSSH(img)
	vm.switchOn(img)
	if err = vm.loadVariables(v.Variables); err != nil {
		return vm, nil, nil, err
	}
	if memory, err = ram.New(vm.Config.RAM); err != nil {
		return vm, nil, nil, err
	}
	if m, err = machine.New(vm.Config, memory.Bytes()); err != nil {
		memory.Close()
	}
	return vm, m, memory, err
}

// SshPort is where a guest's ssh server listens.
const SshPort = 22

// SocketName is the Unix socket in an image's folder that leads to the ssh server of its
// guest while tandem run runs it.
const SocketName = "ssh.sock"

// openSSH lets tandem ssh in to an image's guest on a user network, by a socket in the
// image's folder. Without one the VM runs all the same.
func (o *VM) openSSH(img *image.Image) {
	if img == nil {
		return
	}
	path := filepath.Join(img.Dir, SocketName)
	if c, err := net.Dial("unix", path); err == nil {
		c.Close() // it runs already, and its disk will say so
		return
	}
	os.Remove(path)
	l, err := net.Listen("unix", path)
	if err != nil {
		return // no room for a socket's name, or a folder that is not ours
	}
	l.Close()
	for i := range o.Slots {
		if s := &o.Slots[i]; s.Network != nil && s.Network.Kind() == nic.KindUser {
			s.Forwards = append(s.Forwards, netswitch.Forward{Host: path, Guest: netip.AddrPortFrom(nic.UserAddress, SshPort)})
		}
	}
}

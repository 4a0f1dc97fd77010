// SPDX-License-Identifier: Apache-2.0

package debian

import (
	"cmp"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"tandem/internal/image"
	"tandem/internal/image/boot"
	"tandem/internal/image/internal/fileio"
)

// ServerSize is the default size of a server's disk, in bytes.
const ServerSize = 8 << 30

// serverPackages are what a server has besides the essential packages and its kernel.
var serverPackages = slices.Concat(base, systemdNeeds, []string{
	systemdInit, "systemd-timesyncd | time-daemon", "initramfs-tools", "zstd", "grub2-common", "e2fsprogs", "linux-sysctl-defaults",
	"apt", "ca-certificates", "openssh-server", "sudo", "adduser", "cron | cron-daemon", "logrotate", "qemu-guest-agent",
	"iproute2", "iputils-ping | ping", "netbase", "tzdata", "less", "nano", "rsync", "whiptail",
})

var (
	//go:embed files/server-boot.txtar
	serverBootFiles string
	//go:embed files/server.txtar
	serverFiles string
)

// Addon is an application that is built into a server.
type Addon struct {
	Packages []string
	Write    func(*Site) error // adds its files to the finished system
	Hardware image.Hardware    // what its VMs get by default
	TimeZone string            // of the machine that it comes from
}

func (o *Options) serverDefaults() error {
	if o.Arch = cmp.Or(o.Arch, image.AMD64); o.Arch != image.AMD64 {
		return fmt.Errorf("a server is an amd64 guest, because only those boot the kernel on their disk: leave out --arch %s", o.Arch)
	}
	if o.Machine == nil {
		return errors.New("the packages of a server must be configured: leave out --unpack-only")
	}
	if name := filepath.Base(o.Dir); o.Hostname == "" && HostName.MatchString(name) {
		o.Hostname = name
	}
	o.Size, o.Essential, o.Docs = cmp.Or(o.Size, ServerSize), true, true
	o.Addon = cmp.Or(o.Addon, &Addon{})
	return nil
}

// wanted returns the packages that a server asks for by name, for each layer.
func (b *Builder) wanted() [][]string {
	kernel := cmp.Or(b.Opt.Kernel, b.Traits().Kernel)
	return [][]string{slices.Concat(serverPackages, b.Archive.Index.Essential(), []string{kernel}), b.Opt.Addon.Packages, b.Opt.Packages}
}

func (b *Builder) chooseServer() (err error) {
	if b.Kernel, err = b.KernelPackage(); err != nil {
		return err
	}
	layers := b.wanted()
	for _, names := range layers {
		if b.addLayer(names) != nil {
			// A package such as chrony replaces one of the base system. The user's choice then comes first, in a single layer.
			slices.Reverse(layers)
			b.Packages, b.below = nil, nil
			return b.addLayer(slices.Concat(layers...))
		}
	}
	return nil
}

// automatic is apt's list of the packages that are only dependencies. With it, apt autoremove removes old kernels and libraries.
func (b *Builder) automatic() string {
	var list strings.Builder
	named := slices.Concat(b.wanted()...)
	for _, p := range b.Packages {
		if !slices.ContainsFunc(named, p.Meets) {
			fmt.Fprintf(&list, "Package: %s\nArchitecture: %s\nAuto-Installed: 1\n\n", p.Name, b.Opt.Arch)
		}
	}
	return list.String()
}

func (r *Rootfs) server(o *Options) {
	r.Extract(serverFiles)
	r.tune()
	r.link("/etc/systemd/system-generators/systemd-ssh-generator", "/dev/null")                    // it prints errors on a machine without vsock
	for _, dir := range []string{"/etc/tandem/services", "/etc/tandem/ready", "/var/log/tandem"} { // of tandem-init
		r.do(r.Fs.Remove(dir))
	}
	r.timeZone(o)
}

// administrator gives a user the usual start-up files, and sudo. That asks for no password, because the user has none.
func (r *Rootfs) administrator(user, home string, id int) {
	r.Add("/etc/sudoers.d/tandem", 0o440, user+" ALL=(ALL:ALL) NOPASSWD: ALL\n")
	for _, name := range []string{"/.profile", "/.bashrc"} {
		r.File(home+name, 0o644, r.Text("/etc/skel"+name))
		r.do(r.Fs.SetAttr(home+name, r.owned(0o644, id)))
	}
}

// bootFromDisk makes an image boot as an imported machine does. Its own kernel and initrd serve if the disk can't be read.
func (b *Builder) bootFromDisk(dir string, m *image.Manifest) error {
	disk, err := os.Open(image.DiskPath(dir))
	if err != nil {
		return err
	}
	defer disk.Close()
	e, err := boot.Read(disk, b.Opt.Size)
	if err != nil {
		return fmt.Errorf("the server's disk does not boot: %w", err)
	}
	m.Loader, m.Words, m.Hardware = e.From, image.NoCipherTests+" "+image.PagesInRows, b.Opt.Addon.Hardware
	m.Append, m.Hardware.SlowBoot = e.CommandLine()+" "+m.Words, true
	return errors.Join(fileio.WriteFile(filepath.Join(dir, "kernel"), e.Kernel), fileio.WriteFile(filepath.Join(dir, "initrd"), e.Initrd))
}

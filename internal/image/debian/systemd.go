// SPDX-License-Identifier: Apache-2.0

package debian

import (
	_ "embed"
	"slices"
)

//go:embed files/systemd.txtar
var systemdFiles string

// systemdInit is the package that makes systemd the guest's first process, and systemdNeeds what it recommends and a guest can't
// do without: disks and consoles, a power button that is heeded, names of other hosts.
const systemdInit = "systemd-sysv"

var systemdNeeds = []string{"udev", "dbus", "libpam-systemd", "systemd-resolved", "login"}

// networkManagers are packages by which somebody sees to the network.
var networkManagers = []string{"ifupdown", "ifupdown-ng", "network-manager", "netplan.io", "connman", "cloud-init"}

// systemd has it do what tandem-init does where that is process 1.
func (r *Rootfs) systemd(o *Options) {
	if r.have["openssh-server"] && r.have["systemd"] && !o.Server { // the guest's own keys, before its server starts
		r.File("/etc/systemd/system/ssh.service.d/keys.conf", 0o644, "[Service]\nExecStartPre=\nExecStartPre=/usr/bin/ssh-keygen -A\nExecStartPre=/usr/sbin/sshd -t\n")
	}
	if !r.have[systemdInit] {
		return
	}
	r.Extract(systemdFiles)
	if o.Server {
		return
	}
	for _, s := range services {
		if !r.have[s.pkg] || s.unit == "" || s.pkg == sshServer && r.have["openssh-server"] {
			continue
		}
		// It replaces the package's unit, so that systemctl stops what runs, and nothing starts a second server.
		file := s.unit + ".service"
		r.link("/etc/systemd/system/tandem-"+s.name+".service", file)
		r.File("/etc/systemd/system/"+file, 0o644, "[Unit]\nDescription="+s.name+"\nAfter=network.target\n\n"+
			"[Service]\nExecStart=/etc/tandem/services/"+s.name+"\nRestart=always\nRestartSec=1\n\n[Install]\nWantedBy=multi-user.target\n")
		r.Enable(file, "/etc/systemd/system/"+file)
	}
	if !slices.ContainsFunc(networkManagers, func(p string) bool { return r.have[p] }) {
		r.File("/etc/systemd/network/80-ethernet.network", 0o644, "[Match]\nType=ether\nKind=!*\n\n[Network]\nDHCP=yes\n\n[DHCPv4]\nUseDomains=yes\nUseMTU=yes\n\n[DHCPv6]\nUseDomains=yes\n")
		r.Enable("systemd-networkd.service", "/usr/lib/systemd/system/systemd-networkd.service")
	}
}

// Enable has systemd start a unit with the guest.
func (r *Rootfs) Enable(name, file string) {
	r.link("/etc/systemd/system/multi-user.target.wants/"+name, file)
}

// SPDX-License-Identifier: Apache-2.0

package compose

import (
	"cmp"
	_ "embed"
	"fmt"
	"net/netip"
	"slices"

	"github.com/compose-spec/compose-go/v2/cli"
	"github.com/compose-spec/compose-go/v2/types"

	"tandem/internal/image/debian"
	"tandem/internal/image/ext4"
	"tandem/internal/image/origin"
)

const (
	mainName     = "compose.yaml"
	overrideName = "compose.override.yaml"
	externals    = "/etc/tandem/compose-externals"
	otherSSHPort = "22022"
)

//go:embed guest.txtar
var guestFiles string

// writeSystem adds what the guest needs outside the project's directory.
func (b *build) writeSystem(r *debian.Rootfs) {
	const unit = "/etc/systemd/system/compose.service"
	r.Extract(guestFiles)
	r.Enable("compose.service", unit)
	r.Err = cmp.Or(r.Err, r.Fs.Symlink("/etc/systemd/system/docker.service.wants/compose.service", unit, ext4.Attr{Time: r.Time}))
	r.File(externals, 0o700, b.externalsScript())
	if b.project.hasSSH {
		r.File("/etc/ssh/sshd_config.d/port.conf", 0o644, "# A container has port 22.\nPort "+otherSSHPort+"\n")
	}
}

// externalsScript creates the networks and volumes that Compose leaves to others, as the old machine has them.
func (b *build) externalsScript() string {
	script := "#!/bin/sh -e\n# Creates the project's external networks and volumes before it starts.\n"
	create := func(kind, name, driver string, options map[string]string, flags ...string) {
		for _, key := range sorted(options) {
			flags = append(flags, "--opt", key+"="+options[key])
		}
		script += fmt.Sprintf("docker %s inspect -- %s >/dev/null 2>&1 || docker %[1]s create %[3]s -- %[2]s\n", kind, origin.Quote(name), origin.Quote(append(flags, "--driver", driver)...))
	}
	used := b.project.WithoutUnnecessaryResources()
	for _, key := range used.NetworkNames() {
		if n := used.Networks[key]; n.External {
			old := b.stack.network(n.Name)
			flags := networkFlags(old)
			if old.Name == "" {
				flags = b.project.guessSubnet(key)
			}
			create("network", n.Name, cmp.Or(old.Driver, "bridge"), old.Options, flags...)
		}
	}
	for _, it := range b.data.items {
		if v := it.volume; v != nil && bool(v.External) && it.needsOptions() {
			create("volume", v.Name, cmp.Or(v.Driver, "local"), v.DriverOpts)
		}
	}
	return script
}

// network returns a network in the form that the guest can have, or the zero Network.
func (s *stack) network(name string) (n origin.Network) {
	if i := slices.IndexFunc(s.networks, func(n origin.Network) bool { return n.Name == name }); i >= 0 {
		n = s.networks[i]
	}
	if parent := n.Options["parent"]; parent != "" {
		n.Options["parent"] = guestCard(parent)
	}
	if n.Driver == "overlay" { // the guest is in no swarm
		n.Driver, n.Options = "", nil
	}
	return n
}

// guessSubnet returns the flags for a network of which only the services' fixed addresses are known.
func (p *project) guessSubnet(network string) []string {
	var subnet netip.Prefix
	for _, s := range p.Services {
		address, err := netip.ParseAddr(cmp.Or(s.Networks[network], &types.ServiceNetworkConfig{}).Ipv4Address)
		if err != nil || !address.Is4() {
			continue
		}
		for subnet = cmp.Or(subnet, netip.PrefixFrom(address, 24)); !subnet.Contains(address); {
			subnet = netip.PrefixFrom(subnet.Addr(), subnet.Bits()-1)
		}
	}
	if !subnet.IsValid() {
		return nil
	}
	return []string{"--subnet", subnet.Masked().String()}
}

func networkFlags(n origin.Network) (flags []string) {
	add := func(wanted bool, words ...string) {
		if wanted {
			flags = append(flags, words...)
		}
	}
	add(n.Internal, "--internal")
	add(n.EnableIPv6, "--ipv6")
	for _, c := range n.IPAM.Config {
		add(c.Subnet != "", "--subnet", c.Subnet)
		add(c.IPRange != "", "--ip-range", c.IPRange)
		add(c.Gateway != "", "--gateway", c.Gateway)
	}
	return flags
}

// write adds the Compose files and .env. Both have the project's name, so that the volumes are still found when one is replaced.
func (p *project) write(r *debian.Rootfs) error {
	p.changes["name"] = p.Name
	p.env.set("COMPOSE_PROJECT_NAME", p.Name)
	if p.env.get("COMPOSE_FILE") != "" {
		p.env.set("COMPOSE_FILE", mainName+cmp.Or(p.env.get("COMPOSE_PATH_SEPARATOR"), ":")+overrideName)
	}
	override, err := marshal(p.changes)
	main, override := string(p.documents[0].text), "# What tandem has changed for this guest. Keep it: the project finds its data by it.\n"+override
	if p.merged && err == nil {
		main, err = marshal(p.model)
		main = "# The project's files, merged by tandem. The values of the variables are filled in, so change them here.\n" + main
	} else if len(p.documents) > 1 && p.documents[1].values != nil {
		override = string(p.documents[1].text) + "\n---\n" + override
	}
	for _, name := range slices.Concat(cli.DefaultFileNames, cli.DefaultOverrideFileNames) { // a mount of the whole directory brings them
		err = cmp.Or(err, r.Fs.Remove(guestDir+"/"+name))
	}
	r.File(guestDir+"/"+mainName, 0o600, main)
	r.File(guestDir+"/"+overrideName, 0o600, override)
	kind, attr, _ := r.Fs.Stat(guestDir + "/.env")
	if r.File(guestDir+"/.env", 0o600, p.env.guestText()); kind == ext4.Regular { // a container may read it too
		err = cmp.Or(err, r.Fs.SetAttr(guestDir+"/.env", attr))
	}
	return cmp.Or(err, r.Err)
}

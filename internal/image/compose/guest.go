// SPDX-License-Identifier: Apache-2.0

package compose

import (
	"cmp"
	_ "embed"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/cli"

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
	r.File("/etc/docker/daemon.json", 0o644, b.daemonSettings())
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
			old := guestNetwork(b.stack.network(n.Name))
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

// daemonSettings is the guest's daemon.json.
func (b *build) daemonSettings() string {
	settings := object{"storage-driver": "overlay2", "log-driver": "json-file", "log-opts": object{"max-size": "20m", "max-file": "5"}}
	maps.Copy(settings, b.addressSettings())
	text, _ := json.MarshalIndent(settings, "", "  ") // it has only strings and numbers
	return string(text) + "\n"
}

// write adds the Compose files and .env.
func (p *project) write(r *debian.Rootfs) error {
	p.changes["name"] = p.Name
	changes, err := marshal(p.changes)
	main, override := string(p.documents[0].text), []string{"# What tandem has changed for this guest. Keep it: the project finds its data by it.\n" + changes}
	if p.merged && err == nil {
		main, err = marshal(p.model)
		main = "# The project's files, merged by tandem. The values of the variables are filled in, so change them here.\n" + main
	} else {
		if p.kept != "" {
			override = slices.Insert(override, 0, "# What the old machine's containers had, and the files did not say. Remove an entry to follow the files again.\n"+p.kept)
		}
		if len(p.documents) > 1 && p.documents[1].values != nil {
			override = slices.Insert(override, 0, string(p.documents[1].text)+"\n")
		}
	}
	for _, name := range slices.Concat(cli.DefaultFileNames, cli.DefaultOverrideFileNames) { // a mount of the whole directory brings them
		err = cmp.Or(err, r.Fs.Remove(guestDir+"/"+name))
	}
	r.File(guestDir+"/"+mainName, 0o600, main)
	r.File(guestDir+"/"+overrideName, 0o600, strings.Join(override, "---\n"))
	if p.env.isReplaced() {
		err = cmp.Or(err, rewrite(r, guestDir+"/"+oldDotEnv, p.env.original))
	}
	return cmp.Or(err, rewrite(r, guestDir+"/"+dotEnv, p.env.guestText()))
}

// rewrite writes a file for root alone, unless it was copied: a container may read it then.
func rewrite(r *debian.Rootfs, name, text string) error {
	kind, attr, _ := r.Fs.Stat(name)
	if r.File(name, 0o600, text); kind == ext4.Regular && r.Err == nil {
		return r.Fs.SetAttr(name, attr)
	}
	return r.Err
}

// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"errors"
	"io/fs"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

// cloud-init's data source for EC2 writes all secondary addresses of a card into the server's network configuration, as static
// addresses (get_secondary_addresses in DataSourceEc2.py). At the next boot they are there before the address from DHCP.

const stopCloudInit = "set apply_full_imds_network_config: false for cloud-init, as docs/run/provider.md shows"

var (
	// cloudInitOutput matches the files that cloud-init writes for netplan, ifupdown, networkd, NetworkManager and network-scripts.
	cloudInitOutput = []string{"etc/netplan/*cloud-init*", "etc/network/interfaces.d/*cloud-init*", "etc/systemd/network/*cloud-init*",
		"etc/NetworkManager/system-connections/cloud-init*", "etc/sysconfig/network-scripts/ifcfg-*"}
	// staticAddress matches an address with a prefix length, which a name server or a gateway lacks, or a variable of network-scripts.
	staticAddress = regexp.MustCompile(`([0-9a-f.:]+)/\d|IPADDR\d*="?([0-9.]+)`)
	comment       = regexp.MustCompile(`#.*`)
)

// checkCloudInit says whether cloud-init gives a guest's address to the server whose file system is root, or may do so later.
// Only an address in the server's own subnet can be a secondary address of its card.
func checkCloudInit(root fs.FS, ip netip.Addr, onLink bool) (list findings) {
	if cloud, _ := fs.ReadFile(root, "run/cloud-init/cloud-id"); !onLink || !strings.HasPrefix(string(cloud), "aws") {
		return nil
	}
	for _, path := range glob(root, cloudInitOutput...) {
		if text, err := fs.ReadFile(root, path); err != nil {
			list.unchecked("/"+path, errors.Unwrap(err), asRoot)
		} else if assigns(string(text), ip) {
			list.add(GradeFailure, "delete the address from /"+path+", and reboot this server", "/%s gives the address to this server at each boot", path)
		}
	}
	if copiesAddresses(root) {
		list.add(gradeWarning, stopCloudInit, "cloud-init writes the card's secondary addresses into this server's network configuration")
	}
	return list
}

func glob(root fs.FS, patterns ...string) (paths []string) {
	for _, pattern := range patterns {
		found, _ := fs.Glob(root, pattern) // the patterns are valid
		paths = append(paths, found...)
	}
	return paths
}

func assigns(configuration string, ip netip.Addr) bool {
	return slices.ContainsFunc(staticAddress.FindAllStringSubmatch(comment.ReplaceAllString(configuration, ""), -1), func(match []string) bool {
		found, _ := netip.ParseAddr(match[1] + match[2])
		return found == ip
	})
}

// copiesAddresses reads cloud-init's settings, in which a later file overrides an earlier one.
func copiesAddresses(root fs.FS) bool {
	var settings struct {
		Network    struct{ Config any }
		Datasource struct {
			EC2 struct {
				Full bool `yaml:"apply_full_imds_network_config"`
			} `yaml:"Ec2"`
		}
	}
	settings.Datasource.EC2.Full = true
	for _, path := range glob(root, "etc/cloud/cloud.cfg", "etc/cloud/cloud.cfg.d/*.cfg") {
		text, _ := fs.ReadFile(root, path)
		_ = yaml.Unmarshal(text, &settings) // A file that can't be read leaves the default, and so the warning.
	}
	return settings.Datasource.EC2.Full && settings.Network.Config != "disabled"
}

// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"net/netip"
	"testing"
	"testing/fstest"
)

// On EC2, a guest's address in the server's configuration is a failure, and cloud-init's default is a warning.
func TestCloudInit(t *testing.T) {
	const netplan, settings = "etc/netplan/50-cloud-init.yaml", "etc/cloud/cloud.cfg.d/90-tandem.cfg"
	for _, c := range []struct{ path, text, grade string }{
		{"run/cloud-init/cloud-id", "nocloud\n", gradeOK},
		{settings, "datasource:\n  Ec2:\n    apply_full_imds_network_config: false\n", gradeOK},
		{settings, "network: {config: disabled}\n", gradeOK},
		{settings, "datasource: {Ec2: {timeout: 5}}\n# network: {config: disabled}\n", gradeWarning},
		{netplan, "addresses:\n- 10.0.0.50/24\n", GradeFailure},
		{netplan, "addresses: [110.0.0.50/24] # 10.0.0.50/24\nnameservers: {addresses: [10.0.0.50]}\n", gradeWarning},
		{"etc/sysconfig/network-scripts/ifcfg-eth0", "IPADDR1=10.0.0.50\n", GradeFailure},
	} {
		root := fstest.MapFS{"run/cloud-init/cloud-id": {Data: []byte("aws\n")}}
		root[c.path] = &fstest.MapFile{Data: []byte(c.text)}
		if grade, found, _ := checkCloudInit(root, netip.MustParseAddr("10.0.0.50"), true).merge(); grade != c.grade {
			t.Errorf("%q: %s: %s", c.text, grade, found)
		}
	}
}

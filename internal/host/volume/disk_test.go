// SPDX-License-Identifier: Apache-2.0

package volume

import (
	"strings"
	"testing"
)

// Disks with which no copy could start are refused when the VM is made.
func TestCheckDisk(t *testing.T) {
	for disk, says := range map[string]string{
		"replicated": "", "replicated,flush=one": "", "replicated:0123456789ab": "", "nbd://h/x,reads=backup,writers=many": "", "block:/dev/sdb,io=direct": "",
		"nbd://h/x,mode=replicated": "--disk replicated", "block:/dev/sdb,flush=both": "--disk replicated", "nbd://h/x,io=direct": "not an option",
		"block:/dev/sdb,writers=many": "not an option", "replicated,reads=everything": "not an option", "nbd:///x": "host is missing",
		"nbd://h/x@3": "epoch", "replicated:../../x": "cannot use a local file", "/srv/x.raw,mode=replicated": "give replicated",
	} {
		if err := Parse(disk).CheckForCluster(); (err == nil) != (says == "") || err != nil && !strings.Contains(err.Error(), says) {
			t.Errorf("%s: %v, want %q", disk, err, says)
		}
	}
}

// A disk prints as it was written, also if it is wrong, and a comma in a path is no option.
func TestParse(t *testing.T) {
	for text, want := range map[string]Volume{
		"empty,bus=sata":                          Empty{},
		"replicated,flush=one":                    Replicated{},
		"replicated:0123456789ab,flush=sometimes": Replicated{ID: "0123456789ab"},
		"replicated:../../etc/shadow":             File{Path: "replicated:../../etc/shadow"},
		"nbd://store/a,size=1G,writers=many":      Store{URL: "nbd://store/a"},
		"block:/dev/sdb,io=direct":                Device{Path: "/dev/sdb"},
		"old,new=2.raw,format=raw":                File{Path: "old,new=2.raw"},
		"":                                        File{},
	} {
		if d := Parse(text); d.Volume() != want || d.String() != text {
			t.Errorf("%q is %#v, and prints as %q", text, d.Volume(), d)
		}
	}
}

// The first value of a repeated option counts, and an option is removed with all its values.
func TestRepeatedOption(t *testing.T) {
	d := Parse("nbd://s/e,writers=many,bus=sata,writers=one,bus=nvme")
	if rest := d.Without("writers"); !d.HasManyWriters() || d.Options().Bus != "sata" || rest.HasManyWriters() || rest.String() != "nbd://s/e,bus=sata,bus=nvme" {
		t.Errorf("the options are %+v, and the rest is %q", d.Options(), rest)
	}
}

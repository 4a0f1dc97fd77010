// SPDX-License-Identifier: Apache-2.0

package servers

import (
	"strings"
	"testing"
)

// The flags choose rows and columns, in the order of the results.
func TestChoices(t *testing.T) {
	o, err := parse(strings.Fields("--set servers --only pg-tpcb,redis --engines pair,native --against old"))
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, s := range servers {
		for _, l := range o.loadsOf(s) {
			got = append(got, l.name)
		}
	}
	for _, c := range o.columns() {
		got = append(got, c.name)
	}
	if want := "redis-set redis-get pg-tpcb native pair against-pair"; strings.Join(got, " ") != want {
		t.Errorf("got %v, want %s", got, want)
	}
}

// Bad flags are refused with the remedy.
func TestBadFlags(t *testing.T) {
	for args, want := range map[string]string{
		"--only apache":                  "choose from redis,redis-set",
		"--engines kvm":                  "choose from native,tandem,pair,checkpoints,qemu",
		"--engines=":                     "at least one",
		"--seconds 0":                    "at least 1",
		"nginx":                          "--only",
		"--engines native --against old": "needs tandem or pair",
	} {
		if _, err := parse(strings.Fields(args)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", args, err, want)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package vmspec

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"tandem/internal/host/nic"
)

// Each --network is a card. The first replaces the default and keeps the VM's released MAC address.
func TestCards(t *testing.T) {
	s, _ := parse(t, Run, "--network", "switch:/run/a,b.sock", "--network", "tap:t0,vlan=7,bridge=br0,mac=52-54-00-AB-00-01", "--network", "none")
	if err := Check(s, Run); err != nil {
		t.Fatal(err)
	}
	base := nic.MAC("vm", 0)
	got := nic.WithMACs(Parse(s).Cards, base)
	want := fmt.Sprintf("[switch:/run/a,b.sock,mac=%v tap:t0,bridge=br0,mac=52:54:00:ab:00:01,vlan=7]", net.HardwareAddr(base[:]))
	if len(got) != 3 || fmt.Sprint(got[:2]) != want || got[2].MAC == base || got[2].MAC[0] != 2 {
		t.Errorf("got %v, want %v and an unplugged card", got, want)
	}
	given, flags := parse(t, Set, "--network", "none")
	if err := Apply(Given(flags, &given), &s, false); err == nil {
		t.Error("the cards of a running VM were changed")
	}
	if err := Apply(Given(flags, &given), &s, true); err != nil || len(Parse(s).Cards) != 0 {
		t.Errorf("set --network none leaves %v, %v", Parse(s).Cards, err)
	}
}

// An error names the value that is wrong.
func TestBadCards(t *testing.T) {
	for values, want := range map[string]string{
		"none tap:a,vlan=0":                "1 to 4094",
		"none tap:a,vlan=4095":             "1 to 4094",
		"none tap:a,vlan=":                 "1 to 4094",
		"user,vlan=2":                      "no VLANs",
		"none user,mac=01:00:5e:00:00:01":  "multicast",
		"user,mac=00:00:00:00:00:00":       "no card can have",
		"user,mac=02:00:00:00:00:00:00:01": "not a MAC address",
		"user user":                        "only one card",
		"tap:a tap:a,bridge=br0":           "two cards use the tap",
		"user lan":                         "choose user",
		"user,mac=02:00:00:00:00:0a none,mac=02:00:00:00:00:0A": "two cards have",
	} {
		list := strings.Fields(values)
		s, _ := parse(t, Run, strings.Fields("--network "+strings.Join(list, " --network "))...)
		if err := Check(s, Run); err == nil || !strings.HasPrefix(err.Error(), "--network "+list[len(list)-1]+": ") || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", values, err, want)
		}
	}
}

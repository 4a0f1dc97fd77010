// SPDX-License-Identifier: Apache-2.0

package vmspec

import (
	"encoding/json"
	"errors"
	"net/netip"
	"reflect"
	"slices"
	"testing"

	"tandem/client"
	"tandem/internal/host/volume"
)

const storedSpec = `{"cpus": 1, "memory": 67108864, "disks": ["replicated:0123456789ab,flush=one", "empty,bus=sata"], "disk_sizes": [512, 0],
	"network": "tap:a,vlan=07,mac=52-54-00-00-00-01", "more_networks": ["switch:h:1,link=up,mac=wrong", "swich"], "allow": ["tcp:22"],
	"labels": ["ssd", "x86-64 firmware", "replicated disks"], "timeout": "soon", "service_address": "2001:DB8::1", "archive_keep": "1440m"}`

// Settings are stored again as they were written, even the wrong ones. A change rewrites only what it concerns.
func TestTextSurvives(t *testing.T) {
	var want client.Spec
	var s Spec
	if err := errors.Join(json.Unmarshal([]byte(storedSpec), &want), json.Unmarshal([]byte(storedSpec), &s)); err != nil {
		t.Fatal(err)
	}
	if got := s.Text(); !reflect.DeepEqual(got, want) || !s.PCFirmware || !slices.Equal(s.Labels, []string{"ssd"}) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	s.Cards[0].Down, s.ServiceAddress = true, netip.Addr{}
	s.PutDisk(1, volume.Parse("nbd://s/e"), 1024)
	want.Network, want.ServiceAddress = "tap:a,mac=52:54:00:00:00:01,vlan=7,link=down", ""
	want.Disks[1], want.Sizes[1] = "nbd://s/e,bus=sata", 1024
	if got := s.Text(); !reflect.DeepEqual(got, want) {
		t.Errorf("after a change: got %+v, want %+v", got, want)
	}
}

// An operator's labels neither give a VM firmware nor take it away.
func TestLabelsLeaveFirmware(t *testing.T) {
	for _, had := range []bool{false, true} {
		for _, labels := range []string{`null`, `["x86-64 firmware"]`} {
			next, err := Spec{PCFirmware: had}.Change(client.Changes{"labels": json.RawMessage(labels)}, true)
			if err != nil || Parse(next.Text()).PCFirmware != had {
				t.Errorf("the labels %s change the firmware from %v: %v", labels, had, err)
			}
		}
	}
}

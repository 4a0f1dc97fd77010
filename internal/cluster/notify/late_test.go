// SPDX-License-Identifier: Apache-2.0

package notify

import (
	"reflect"
	"strings"
	"testing"
	"time"
)

// A message that had to wait says so if one of its troubles has ended meanwhile, and is unchanged otherwise.
func TestDelayedMessage(t *testing.T) {
	written := time.Unix(1e9, 0)
	down := []Item{ItemOf(Outage, "host b", "host b is down", written)}
	m, sent := compose("a", written, down, nil, down, true), written.Add(98*time.Second)
	if got := m.AsOf(sent, down); !reflect.DeepEqual(got, m) {
		t.Errorf("while b is down: %+v", got)
	}
	if got := m.AsOf(sent, Unconfirmed(down...)); len(got.Open) > 0 || !strings.Contains(got.Title, "no longer current") || !strings.Contains(got.Text, "1m38s ago") || got.ID != m.ID {
		t.Errorf("after its return: %+v", got)
	}
}

// SPDX-License-Identifier: Apache-2.0

package member

import (
	"strings"
	"testing"

	"tandem/internal/cluster/etcd"
)

func TestEndpoints(t *testing.T) {
	members := []etcd.Member{{ID: 'a', Name: "a", Client: "A"}, {ID: 'b', Name: "b", Client: "B"}, {ID: 'w', Name: "w", Client: "W"},
		{ID: 's', Name: "s", Client: "S", Learner: true}}
	set := func(ids string) map[uint64]bool {
		m := map[uint64]bool{}
		for _, id := range []byte(ids) {
			m[uint64(id)] = true
		}
		return m
	}
	for _, c := range []struct{ name, self, works, stuck, want string }{
		{"a voter depends on no other host", "b", "abws", "", "B"},
		{"its member is cut off from the leader", "a", "b", "", "B"},
		{"its member is stuck", "a", "abw", "a", "B W"},
		{"a spare avoids a voter that is down", "s", "aws", "", "A W"},
		{"there is no leader", "a", "", "b", "A W NEW"},
	} {
		if got := strings.Join(endpoints(c.self, members, set(c.works), set(c.stuck), []string{"A", "B", "W", "NEW"}), " "); got != c.want {
			t.Errorf("%s: the daemon asks %q, want %q", c.name, got, c.want)
		}
	}
}

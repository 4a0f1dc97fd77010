// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"encoding/json"
	"strings"
	"testing"

	"tandem/client"
)

// A record keeps the fields of a later release, at any depth, and loses those that this release has cleared.
func TestKeepUnknown(t *testing.T) {
	const stored = `{"name":"db","future":18446744073709551615,"move":{"to":"b","why":"x"},"deleted":true,
		"spec":{"cpus":1,"host":"a","tpm":{"version":2}},"detached":[{"disk":"one","tier":1},{"disk":"two","tier":2}]}`
	var v client.VM
	if err := json.Unmarshal([]byte(stored), &v); err != nil {
		t.Fatal(err)
	}
	v.Spec.CPUs, v.Spec.Host, v.Move, v.Deleted, v.Detached = 2, "", nil, false, v.Detached[1:]
	got := keepUnknown([]byte(stored), v)
	for text, want := range map[string]bool{`"future":18446744073709551615`: true, `"tpm":{"version":2}`: true, `"cpus":2`: true, `"tier":2`: true,
		`"tier":1`: false, `"host"`: false, `"why"`: false, `"deleted"`: false} {
		if strings.Contains(got, text) != want {
			t.Errorf("%s is there: %v, in %s", text, !want, got)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"strings"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/node/local"
)

// A host that does not sandbox its replicas is named, with the cause.
func TestSandboxGapIsShown(t *testing.T) {
	var said strings.Builder
	printSandboxGaps(&said, []client.NodeInfo{{Node: client.Node{Name: "a"}}, {Node: client.Node{Name: "b"}, SandboxGap: local.Options{Confine: "off"}.SandboxGap()}})
	if got := said.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, "on b are not fully sandboxed: its daemon runs with --confine off") {
		t.Errorf("it says %q", got)
	}
}

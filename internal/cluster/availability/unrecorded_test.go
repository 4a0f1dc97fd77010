// SPDX-License-Identifier: Apache-2.0

package availability

import (
	"strings"
	"testing"

	"tandem/client"
)

// VMs without a record share one sentence, so that many of them do not hide the outages of the others.
func TestUnrecordedVMs(t *testing.T) {
	text := Text(client.Report{VMs: []client.Availability{{VM: "a"}, {VM: "b"}}}, 10)
	if strings.Count(text, "no record") != 1 || !strings.Contains(text, "no record of a, b in") {
		t.Error(text)
	}
}

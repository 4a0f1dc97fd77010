// SPDX-License-Identifier: Apache-2.0

package access

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"tandem/client"
)

// A token for some VMs learns which of its own VMs are down, and no other name, from the summary and the advice.
func TestInfoNamesNoOtherVM(t *testing.T) {
	info := narrowInfo(client.Scope{VMs: []string{"plant-*"}}, client.Info{Summary: &client.Summary{Text: "VM secret is down"},
		Advice: &client.Advice{Down: []string{"plant-1", "secret"}, Text: "This host does not serve secret. Run", Command: "tandem start secret"}})
	text, err := json.Marshal(info)
	if err != nil || strings.Contains(string(text), "secret") || !slices.Equal(info.Advice.Down, []string{"plant-1"}) {
		t.Errorf("%s, %v", text, err)
	}
}

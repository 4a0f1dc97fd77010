// SPDX-License-Identifier: Apache-2.0

package main

import (
	"strings"
	"testing"

	"github.com/hashicorp/terraform-plugin-framework/providerserver"
	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
)

// A target's periods are checked by the rules of the API, before anything is applied.
func TestTargetPeriods(t *testing.T) {
	server := providerserver.NewProtocol6(newProvider())()
	for config, says := range map[string]string{
		`"heartbeat": "https://example.org/ping", "every": "5m"`:                        "",
		`"webhook": "https://example.org/hook", "remind": "4h", "monthly_report": true`: "",
		`"heartbeat": "https://example.org/ping", "every": "1s"`:                        "from 10s to 24h",
		`"heartbeat": "https://example.org/ping", "monthly_report": true`:               "gets no messages",
		`"webhook": "https://example.org/hook", "remind": "10s"`:                        "from 1m to 30d",
		`"webhook": "https://example.org/hook", "remind": "daily"`:                      "give a duration",
	} {
		resp, err := server.ValidateResourceConfig(t.Context(),
			&tfprotov6.ValidateResourceConfigRequest{TypeName: "tandem_notification_target", Config: object(t, `{"name": "ops"}`, config)})
		if err != nil {
			t.Fatal(err)
		}
		if text := said(resp.Diagnostics); !strings.Contains(text, says) || says == "" && text != "" {
			t.Errorf("%s: %q, want %q", config, text, says)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package client

import (
	"testing"
)

// A webhook's format follows from its URL, unless one was chosen.
func TestFormats(t *testing.T) {
	for webhook, want := range map[string]WebhookFormat{
		"https://hooks.slack.com/services/T/B/x":                                                       WebhookSlack,
		"https://hooks.slack.com/triggers/T/1/x":                                                       WebhookJSON,
		"https://prod-1.westeurope.logic.azure.com:443/workflows/1/triggers/manual/paths/invoke?sig=x": WebhookTeams,
		"https://x.1.environment.api.powerplatform.com/powerautomate/automations/direct/workflows/1":   WebhookTeams,
		"https://Discord.com/api/webhooks/1/x":                                                         WebhookDiscord,
		"https://discord.com/api/webhooks/1/x/slack":                                                   WebhookJSON,
		"https://ntfy.sh/topic":                                                                        WebhookNtfy,
		"https://notntfy.sh/topic#part":                                                                WebhookJSON,
		WithFormat("https://example.org/topic#part", WebhookNtfy):                                      WebhookNtfy,
		WithFormat("https://ntfy.sh/topic", WebhookJSON):                                               WebhookJSON,
	} {
		if got := (NotifyTarget{Webhook: webhook}).Format(); got != want {
			t.Errorf("%s has the format %s, and not %s", webhook, got, want)
		}
	}
	if (NotifyTarget{Webhook: WithFormat("https://example.org", "irc")}).Check() == nil {
		t.Error("an unknown format is accepted")
	}
}

// SPDX-License-Identifier: Apache-2.0

package client

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
)

// WebhookFormat is the kind of request that a webhook expects.
type WebhookFormat string

// The formats.
const (
	WebhookJSON    WebhookFormat = "json" // a Message
	WebhookSlack   WebhookFormat = "slack"
	WebhookTeams   WebhookFormat = "teams"
	WebhookDiscord WebhookFormat = "discord"
	WebhookNtfy    WebhookFormat = "ntfy"
)

// formatMark starts the fragment of a URL that names its format. A fragment is not sent to the server. This is how the
// API, the provider and the stored targets spell the format.
const formatMark = "format="

func (f WebhookFormat) check() error {
	if !slices.Contains([]WebhookFormat{WebhookJSON, WebhookSlack, WebhookTeams, WebhookDiscord, WebhookNtfy}, f) {
		return fmt.Errorf("the webhook's format %.40q is not known: choose json, slack, teams, discord or ntfy", string(f))
	}
	return nil
}

func chosenFormat(u *url.URL) (WebhookFormat, bool) {
	name, chosen := strings.CutPrefix(u.Fragment, formatMark)
	return WebhookFormat(name), chosen
}

// services are recognized by their domain, and the start of their path.
var services = []struct {
	domain, path string
	format       WebhookFormat
}{
	{"hooks.slack.com", "/services/", WebhookSlack},
	{"hooks.slack-gov.com", "/services/", WebhookSlack},
	{"logic.azure.com", "/workflows/", WebhookTeams},
	{"api.powerplatform.com", "/powerautomate/", WebhookTeams},
	{"discord.com", "/api/", WebhookDiscord},
	{"discordapp.com", "/api/", WebhookDiscord},
	{"ntfy.sh", "/", WebhookNtfy},
}

// Format returns the format that a webhook's URL names, or else that of its service.
func (t NotifyTarget) Format() WebhookFormat {
	u, err := t.Server()
	if err != nil {
		return WebhookJSON
	}
	if f, chosen := chosenFormat(u); chosen && f.check() == nil {
		return f
	}
	for _, s := range services {
		if strings.HasSuffix("."+strings.ToLower(u.Hostname()), "."+s.domain) && strings.HasPrefix(u.Path, s.path) {
			if s.format == WebhookDiscord && strings.HasSuffix(u.Path, "/slack") { // Discord's endpoint for Slack's requests reads only "text"
				return WebhookJSON
			}
			return s.format
		}
	}
	return WebhookJSON
}

// WithFormat returns the URL of a webhook that gets the given format, whatever its host is.
func WithFormat(webhook string, f WebhookFormat) string {
	address, _, _ := strings.Cut(strings.TrimSpace(webhook), "#")
	return address + "#" + formatMark + string(f)
}

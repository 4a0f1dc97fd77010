// SPDX-License-Identifier: Apache-2.0

package deliver

import (
	"encoding/json"
	"mime"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"unicode/utf8"

	"tandem/client"
	"tandem/internal/cluster/notify"
)

// A message may quote a guest. So each format puts it where the service interprets neither markup nor mentions.
var formats = map[client.WebhookFormat]func(notify.Message) (payload, error){
	client.WebhookJSON:    func(m notify.Message) (payload, error) { return asJSON(m) },
	client.WebhookSlack:   forSlack,
	client.WebhookTeams:   forTeams,
	client.WebhookDiscord: forDiscord,
	client.WebhookNtfy:    forNtfy,
}

// The services' limits. Limits in characters are applied to bytes, which errs on the safe side.
const (
	slackHeader    = 150
	slackSection   = 3000
	teamsRequest   = 28_000
	teamsText      = 4000
	discordContent = 2000
	ntfyMessage    = 4095 // a longer one becomes an attachment
	longestTitle   = 250
)

type payload struct {
	header http.Header
	body   []byte
	query  url.Values // added to the webhook's URL, where that lacks them
}

type object = map[string]any

func asJSON(v any) (payload, error) {
	body, err := json.Marshal(v)
	return payload{header: http.Header{"Content-Type": {"application/json"}}, body: body}, err
}

// cutEntity matches what shorten leaves of an entity.
var cutEntity = regexp.MustCompile(`&[a-z]*…$`)

// forSlack makes Block Kit blocks. The text beside them is what a phone's notification shows.
func forSlack(m notify.Message) (payload, error) {
	escape := strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;").Replace
	block := func(kind, text string, limit int) object {
		return object{"type": kind, "text": object{"type": "plain_text", "text": cutEntity.ReplaceAllString(shorten(escape(text), limit), "…"), "emoji": false}}
	}
	return asJSON(object{"text": escape(shorten(m.Title, longestTitle)), "mrkdwn": false,
		"blocks": []object{block("header", m.Title, slackHeader), block("section", m.Text, slackSection)}})
}

// forTeams makes an Adaptive Card. Unlike a TextBlock, a TextRun has no Markdown.
//
// The address of a workflow does not show whether it posts a card or reads tandem's own JSON. So the message's
// fields are beside the card, if they fit.
func forTeams(m notify.Message) (payload, error) {
	fields, limit := &m, teamsText
	for {
		p, err := asJSON(struct {
			*notify.Message
			Type        string   `json:"type"`
			Attachments []object `json:"attachments"`
		}{fields, "message", []object{adaptiveCard(shorten(m.Title, longestTitle), shorten(m.Text, limit))}})
		switch {
		case len(p.body) <= teamsRequest:
			return p, err
		case fields != nil:
			fields = nil
		default: // JSON may need six bytes to escape one byte, and each line has its overhead
			limit /= 2
		}
	}
}

func adaptiveCard(title, text string) object {
	paragraph := func(text, weight, spacing string) object {
		return object{"type": "RichTextBlock", "spacing": spacing, "inlines": []object{{"type": "TextRun", "text": text, "weight": weight}}}
	}
	body := []object{paragraph(title, "Bolder", "Default")}
	for _, line := range strings.FieldsFunc(text, func(r rune) bool { return r == '\n' }) {
		body = append(body, paragraph(line, "Default", "Small"))
	}
	return object{"contentType": "application/vnd.microsoft.card.adaptive", "contentUrl": nil,
		"content": object{"$schema": "http://adaptivecards.io/schemas/adaptive-card.json", "type": "AdaptiveCard", "version": "1.2", "body": body}}
}

// forDiscord puts the text into a code block, which only a backtick could end.
func forDiscord(m notify.Message) (payload, error) {
	const suppressEmbeds = 1 << 2
	var title strings.Builder
	for _, r := range shorten(m.Title, longestTitle) {
		if strings.ContainsRune("\\*_~`|<>[]#@/", r) {
			title.WriteByte('\\')
		}
		title.WriteRune(r)
	}
	head, foot := "**"+title.String()+"**\n```\n", "\n```"
	text := shorten(strings.ReplaceAll(strings.TrimSpace(m.Text), "`", "'"), discordContent-len(head)-len(foot))
	p, err := asJSON(object{"content": head + text + foot, "allowed_mentions": object{"parse": []string{}}, "flags": suppressEmbeds})
	p.header.Set("User-Agent", "DiscordBot (tandem, 1)") // the form that Discord requires
	p.query = url.Values{"wait": {"true"}}               // otherwise a message that is not saved returns no error
	return p, err
}

// forNtfy publishes plain text to the topic in the URL.
func forNtfy(m notify.Message) (payload, error) {
	priority, tag := "default", "white_check_mark"
	if m.Status == notify.Alert || m.Status == notify.Reminder {
		priority, tag = "high", "warning"
	}
	return payload{header: http.Header{"Content-Type": {"text/plain; charset=utf-8"}, "Title": {mime.BEncoding.Encode("UTF-8", shorten(m.Title, longestTitle))},
		"Priority": {priority}, "Tags": {tag}}, body: []byte(shorten(m.Text, ntfyMessage))}, nil
}

// shorten returns valid UTF-8 of at most limit bytes.
func shorten(text string, limit int) string {
	const more = "…"
	text = strings.ToValidUTF8(text, "?")
	if len(text) <= limit {
		return text
	}
	end := limit - len(more)
	for !utf8.RuneStart(text[end]) {
		end--
	}
	return text[:end] + more
}

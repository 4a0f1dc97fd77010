// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/mail"
	"net/url"
	"strings"
	"time"
)

// Limits that keep the ledger small.
const (
	MaxTargets    = 8
	maxRecipients = 20
	maxField      = 2000 // bytes
)

// The periods of heartbeats and reminders.
const (
	DefaultHeartbeat  = time.Minute
	shortestHeartbeat = 10 * time.Second
	longestHeartbeat  = 24 * time.Hour
	shortestReminder  = time.Minute
	longestReminder   = 30 * 24 * time.Hour
)

// NotifyTarget is a webhook, a mail server with recipients, or an address that expects a heartbeat.
type NotifyTarget struct {
	Name     string   `json:"name"`
	Webhook  string   `json:"webhook,omitempty"`
	SMTP     string   `json:"smtp,omitempty"` // smtp:// or smtps://, [USER@]HOST[:PORT]
	Password string   `json:"password,omitempty"`
	From     string   `json:"from,omitempty"`
	To       []string `json:"to,omitempty"`

	RemindSeconds int64 `json:"remind_seconds,omitempty"` // open problems are repeated after this time without a message; 0: never
	MonthlyReport bool  `json:"monthly_report,omitempty"` // it gets the report of each month that has ended

	Heartbeat    string `json:"heartbeat,omitempty"`     // the URL; such a target gets no messages
	EverySeconds int64  `json:"every_seconds,omitempty"` // the heartbeat's period; 0: DefaultHeartbeat
}

// TargetKind says how a target is reached.
type TargetKind int

// The kinds of target.
const (
	NoTarget TargetKind = iota // it names no address, or those of several kinds
	WebhookTarget
	MailTarget
	HeartbeatTarget
)

// Kind returns the kind whose fields are set.
func (t NotifyTarget) Kind() TargetKind {
	switch webhook, mail, heartbeat := t.Webhook != "", t.namesMail(), t.Heartbeat != ""; {
	case webhook && !mail && !heartbeat:
		return WebhookTarget
	case mail && !webhook && !heartbeat:
		return MailTarget
	case heartbeat && !webhook && !mail:
		return HeartbeatTarget
	}
	return NoTarget
}

func (t NotifyTarget) namesMail() bool {
	return t.SMTP != "" || len(t.To) > 0 || t.From != "" || t.Password != ""
}

// Every returns the period of a heartbeat.
func (t NotifyTarget) Every() time.Duration {
	return cmp.Or(time.Duration(t.EverySeconds)*time.Second, DefaultHeartbeat)
}

// Remind returns the period of reminders, or 0.
func (t NotifyTarget) Remind() time.Duration { return time.Duration(t.RemindSeconds) * time.Second }

// Server parses the target's URL. A mail server may be given as HOST[:PORT].
func (t NotifyTarget) Server() (*url.URL, error) {
	text, schemes, example := cmp.Or(t.Webhook, t.Heartbeat), []string{"http", "https"}, "https://HOST/PATH"
	if text == "" {
		text, schemes, example = t.SMTP, []string{"smtp", "smtps"}, "smtp://[USER@]HOST[:PORT] or smtps://[USER@]HOST[:PORT]"
		if !strings.Contains(text, "://") {
			text = "smtp://" + text
		}
	}
	u, err := url.Parse(strings.TrimSpace(text))
	if err != nil || u.Hostname() == "" || u.Scheme != schemes[0] && u.Scheme != schemes[1] {
		return nil, errors.New("the server's address is not valid: write it as " + example) // it may hold a secret
	}
	return u, nil
}

// Check validates what an operator gave.
func (t NotifyTarget) Check() error {
	isMail := t.Kind() == MailTarget
	switch {
	case t.Kind() == NoTarget:
		return errors.New("give either a webhook, or a mail server and recipients, or a heartbeat")
	case isMail && (t.SMTP == "" || len(t.To) == 0 || len(t.To) > maxRecipients):
		return fmt.Errorf("mail needs a server, and 1 to %d recipients", maxRecipients)
	case max(len(t.Webhook), len(t.Heartbeat), len(t.SMTP), len(t.Password), len(t.From), len(strings.Join(t.To, ""))) > maxField:
		return fmt.Errorf("an address or password is longer than %d bytes: shorten it", maxField)
	}
	u, err := t.Server()
	if err = cmp.Or(err, t.checkPeriods()); err != nil {
		return err
	}
	if !isMail {
		if f, chosen := chosenFormat(u); chosen {
			return f.check()
		}
		return nil
	}
	if _, inURL := u.User.Password(); inURL || (u.User == nil) != (t.Password == "") {
		return errors.New("to log in to the mail server, write it as smtp://USER@HOST and give the password separately")
	}
	_, _, err = t.Mailboxes()
	return err
}

func (t NotifyTarget) checkPeriods() error {
	outside := func(seconds int64, least, most time.Duration) bool {
		return seconds != 0 && (seconds < int64(least.Seconds()) || seconds > int64(most.Seconds()))
	}
	switch {
	case t.Heartbeat == "" && t.EverySeconds != 0:
		return errors.New("only a heartbeat has a period: leave it out, or ask for reminders to repeat open problems")
	case t.Heartbeat != "" && (t.RemindSeconds != 0 || t.MonthlyReport):
		return errors.New("a heartbeat gets no messages: ask for reminders and reports on a webhook or on mail")
	case outside(t.EverySeconds, shortestHeartbeat, longestHeartbeat):
		return errors.New("the period of the heartbeat is out of range: give one from 10s to 24h")
	case outside(t.RemindSeconds, shortestReminder, longestReminder):
		return errors.New("the period of the reminders is out of range: give one from 1m to 30d")
	}
	return nil
}

// Mailboxes parses the sender and the recipients. The sender is the first recipient, unless another was given.
func (t NotifyTarget) Mailboxes() (from *mail.Address, to []*mail.Address, err error) {
	if to, err = mail.ParseAddressList(strings.Join(t.To, ",")); err != nil || len(to) == 0 {
		return nil, nil, fmt.Errorf("the recipients %.200q are not valid: write each as NAME@DOMAIN", t.To)
	}
	if t.From == "" {
		return &mail.Address{Name: "tandem", Address: to[0].Address}, to, nil
	}
	if from, err = mail.ParseAddress(t.From); err != nil {
		return nil, nil, fmt.Errorf("the sender %.200q is not valid: write it as NAME@DOMAIN", t.From)
	}
	return from, to, nil
}

// Digest changes with any field. So whoever knows the secrets can tell that the target still has them.
func (t NotifyTarget) Digest() string {
	fields := fmt.Appendf(nil, "%q", append([]string{t.Name, t.Webhook, t.SMTP, t.Password, t.From}, t.To...))
	if t.Heartbeat != "" || t.RemindSeconds != 0 || t.MonthlyReport { // other targets keep the digest that is stored in Terraform states
		fields = fmt.Appendf(fields, "%q %d %d %v", t.Heartbeat, t.EverySeconds, t.RemindSeconds, t.MonthlyReport)
	}
	return fmt.Sprintf("%x", sha256.Sum256(fields))
}

// String leaves out the password, and the path of a URL, which often is a secret.
func (t NotifyTarget) String() string {
	u, err := t.Server()
	switch {
	case err != nil:
		return "an address that is not valid"
	case t.Webhook != "" && t.Format() != WebhookJSON:
		return fmt.Sprintf("%s://%s/… (%s)", u.Scheme, u.Host, t.Format())
	case t.Webhook != "", t.Heartbeat != "":
		return u.Scheme + "://" + u.Host + "/…"
	}
	return strings.Join(t.To, ", ") + " through " + u.Host
}

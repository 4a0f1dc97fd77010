// SPDX-License-Identifier: Apache-2.0

package deliver

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/wneessen/go-mail"
	"github.com/wneessen/go-mail/smtp"

	"tandem/client"
	"tandem/internal/cluster/notify"
)

var mailPorts = map[string]string{"smtp": "25", "smtps": "465"}

func sendMail(ctx context.Context, server *url.URL, t client.NotifyTarget, m notify.Message) error {
	msg, err := mailMessage(t, m)
	if err != nil {
		return err
	}
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(server.Hostname(), cmp.Or(server.Port(), mailPorts[server.Scheme])))
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	c, err := mail.NewClient(server.Hostname(), mailOptions(conn, server, t.Password, m.Host)...)
	if err != nil {
		return err
	}
	err = c.DialAndSendWithContext(ctx, msg)
	failed, _ := errors.AsType[*mail.SendError](err)
	switch {
	case msg.IsDelivered(): // even if QUIT has failed
		return nil
	case ctx.Err() != nil && failed != nil && failed.Reason == mail.ErrSMTPDataClose:
		return ErrUnconfirmed
	case failed != nil:
		return cmp.Or(ctx.Err(), error(failed))
	}
	return cmp.Or(ctx.Err(), errors.Unwrap(err), err)
}

// mailOptions encrypt the connection if the server can, and log in. A relay that needs no password may show any
// certificate, as between mail servers: the alternative would be no encryption.
func mailOptions(conn net.Conn, server *url.URL, password, self string) []mail.Option {
	config := &tls.Config{ServerName: server.Hostname(), InsecureSkipVerify: server.Scheme == "smtp" && password == ""}
	policy := mail.TLSOpportunistic
	if server.Scheme == "smtps" {
		conn, policy = tls.Client(conn, config), mail.NoTLS
	}
	options := []mail.Option{mail.WithDialContextFunc(func(context.Context, string, string) (net.Conn, error) { return conn, nil }),
		mail.WithTLSPolicy(policy), mail.WithTLSConfig(config), mail.WithHELO(self), mail.WithoutNoop(), mail.WithoutRset(),
		mail.WithTimeout(2 * attemptTimeout)} // the context ends first
	if password != "" {
		options = append(options, mail.WithSMTPAuthCustom(&login{user: server.User.Username(), password: password}))
	}
	return options
}

// login uses PLAIN, or LOGIN if the server offers only that. The library's own choice prefers challenges such as
// CRAM-MD5 and NTLM, which many servers offer although they can't check them for every account.
type login struct {
	smtp.Auth
	user, password string
}

func (l *login) Start(server *smtp.ServerInfo) (string, []byte, error) {
	offers := func(name string) bool {
		return slices.ContainsFunc(server.Auth, func(offered string) bool { return strings.EqualFold(offered, name) })
	}
	switch {
	case offers("PLAIN") || len(server.Auth) == 0:
		l.Auth = smtp.PlainAuth("", l.user, l.password, server.Name, false)
	case offers("LOGIN"):
		l.Auth = smtp.LoginAuth(l.user, l.password, server.Name, false)
	default:
		return "", nil, fmt.Errorf("the server offers only %.100s: allow PLAIN or LOGIN there, or use a relay", strings.Join(server.Auth, ", "))
	}
	return l.Auth.Start(server) // both refuse an unencrypted connection to another machine
}

func mailMessage(t client.NotifyTarget, m notify.Message) (*mail.Msg, error) {
	from, to, err := t.Mailboxes()
	if err != nil {
		return nil, err
	}
	msg := mail.NewMsg(mail.WithNoDefaultUserAgent())
	msg.FromMailAddress(from)
	msg.ToMailAddress(to...)
	msg.Subject(m.Title)
	msg.SetDateWithValue(m.Time)
	msg.SetMessageIDWithValue(m.ID + "@tandem.invalid")
	msg.SetGenHeader("Auto-Submitted", "auto-generated")
	msg.SetBodyString(mail.TypeTextPlain, m.Text)
	return msg, nil
}

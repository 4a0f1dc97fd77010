// SPDX-License-Identifier: Apache-2.0

// Package deliver sends notifications by mail and to webhooks.
package deliver

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"mime"
	"mime/quotedprintable"
	"net"
	"net/http"
	"net/mail"
	"net/smtp"
	"net/url"
	"strings"
	"time"

	"tandem/notify"
)

// patience bounds one attempt.
const patience = 20 * time.Second

// Send makes one attempt. Its errors contain no secret of the target.
func Send(ctx context.Context, t notify.Target, m notify.Message) error {
	server, err := t.Server()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if t.Webhook != "" {
		return post(ctx, server, m)
	}
	return sendMail(ctx, server, t, m)
}

func post(ctx context.Context, server *url.URL, m notify.Message) error {
	body, err := json.Marshal(m)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, server.String(), bytes.NewReader(body))
	if err != nil {
		return errors.New("the webhook's address is not valid")
	}
	req.Header.Set("Content-Type", "application/json")
	req.Close = true
	client := http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	resp, err := client.Do(req)
	if err != nil {
		return cmp.Or(errors.Unwrap(err), err) // without the URL
	}
	defer resp.Body.Close()
	if resp.StatusCode/100 != 2 {
		return fmt.Errorf("the webhook answered %d %s", resp.StatusCode, http.StatusText(resp.StatusCode))
	}
	return nil
}

func sendMail(ctx context.Context, server *url.URL, t notify.Target, m notify.Message) error {
	from, to, err := t.Mailboxes()
	if err != nil {
		return err
	}
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(server.Hostname(), cmp.Or(server.Port(), map[string]string{"smtp": "25", "smtps": "465"}[server.Scheme])))
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Now()) })()
	c, err := greet(conn, server, t.Password, m.Host)
	if err != nil {
		return err
	}
	if err := c.Mail(from.Address); err != nil {
		return fmt.Errorf("sender %s: %w", from.Address, err)
	}
	for _, a := range to {
		if err := c.Rcpt(a.Address); err != nil {
			return fmt.Errorf("recipient %s: %w", a.Address, err)
		}
	}
	w, err := c.Data()
	if err != nil {
		return err
	}
	_, err = w.Write(letter(from, to, m))
	if err = cmp.Or(err, w.Close()); err == nil {
		_ = c.Quit() // the server has the mail
	}
	return err
}

// greet encrypts the connection if it can, and logs in. A relay that needs no password may show any certificate,
// as between mail servers: the alternative would be no encryption.
func greet(conn net.Conn, server *url.URL, password, self string) (*smtp.Client, error) {
	config := &tls.Config{ServerName: server.Hostname(), InsecureSkipVerify: server.Scheme == "smtp" && password == ""}
	if server.Scheme == "smtps" {
		conn = tls.Client(conn, config)
	}
	c, err := smtp.NewClient(conn, server.Hostname())
	if err != nil {
		return nil, err
	}
	if err := c.Hello(self); err != nil {
		return nil, err
	}
	if offered, _ := c.Extension("STARTTLS"); offered && server.Scheme == "smtp" {
		if err := c.StartTLS(config); err != nil {
			return nil, err
		}
	}
	if password != "" { // PlainAuth refuses an unencrypted connection to another machine
		if err := c.Auth(smtp.PlainAuth("", server.User.Username(), password, server.Hostname())); err != nil {
			return nil, fmt.Errorf("log in: %w", err)
		}
	}
	return c, nil
}

func letter(from *mail.Address, to []*mail.Address, m notify.Message) []byte {
	var recipients []string
	for _, a := range to {
		recipients = append(recipients, a.String())
	}
	var b bytes.Buffer
	fmt.Fprintf(&b, "From: %s\r\nTo: %s\r\nSubject: %s\r\nDate: %s\r\nMessage-ID: <%s@tandem.invalid>\r\n", from, strings.Join(recipients, ",\r\n "),
		mime.QEncoding.Encode("utf-8", m.Title), m.Time.Format(time.RFC1123Z), m.ID)
	b.WriteString("Auto-Submitted: auto-generated\r\nMIME-Version: 1.0\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Transfer-Encoding: quoted-printable\r\n\r\n")
	body := quotedprintable.NewWriter(&b)
	_, _ = body.Write([]byte(m.Text)) // a buffer takes everything
	_ = body.Close()
	return b.Bytes()
}

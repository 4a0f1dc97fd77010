// SPDX-License-Identifier: Apache-2.0

// Package deliver sends notifications by mail and to webhooks, and heartbeats.
package deliver

import (
	"context"
	"errors"
	"time"

	"tandem/client"
	"tandem/internal/cluster/notify"
)

// attemptTimeout bounds one attempt.
const attemptTimeout = 20 * time.Second

// ErrUnconfirmed means that the target was sent the whole message and did not answer. It may have the message.
var ErrUnconfirmed = errors.New("it was sent the message, but did not confirm that within " + attemptTimeout.String())

// Send makes one attempt. Its errors contain no secret of the target. A target of heartbeats gets a heartbeat instead of the message.
func Send(ctx context.Context, t client.NotifyTarget, m notify.Message) error {
	server, err := t.Server()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	switch t.Kind() {
	case client.WebhookTarget:
		return post(ctx, server, t.Format(), m)
	case client.MailTarget:
		return sendMail(ctx, server, t, m)
	case client.HeartbeatTarget:
		return sendHeartbeat(ctx, server)
	default:
		return errors.New("the target is neither a webhook, nor mail, nor a heartbeat: add it again")
	}
}

// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"encoding/json"
	"net"
	"net/http"
	"slices"
	"sync"

	"tandem/internal/cluster/notify"
)

// Inbox is a webhook on the LAN.
type Inbox struct {
	Read int // by expectMessage

	mu       sync.Mutex
	messages []notify.Message
}

func (in *Inbox) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	var m notify.Message
	if json.NewDecoder(r.Body).Decode(&m) == nil {
		in.mu.Lock()
		defer in.mu.Unlock()
		in.messages = append(in.messages, m)
	}
}

func (in *Inbox) All() []notify.Message {
	in.mu.Lock()
	defer in.mu.Unlock()
	return slices.Clone(in.messages)
}

// NewInbox starts a webhook, and has the cluster notify it.
func (l *Lab) NewInbox() *Inbox {
	l.T.Helper()
	const address = "10.99.0.1:8080"
	var ln net.Listener
	l.Must(l.Inside(World, func() (err error) { ln, err = net.Listen("tcp", address); return err }))
	l.T.Cleanup(func() { ln.Close() })
	in := &Inbox{}
	go func() { _ = http.Serve(ln, in) }()
	l.Ask("a", "notify", "add", "chat", "--webhook", "http://"+address+"/hook")
	return in
}

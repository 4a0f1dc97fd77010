// SPDX-License-Identifier: Apache-2.0

package control

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	"tandem/client"
	"tandem/internal/base/deadpeer"
)

// Hijack answers a request by an upgrade to ConsoleProtocol.
func Hijack(w http.ResponseWriter) (net.Conn, error) {
	conn, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return nil, err
	}
	_ = conn.SetDeadline(time.Time{})
	deadpeer.Limit(conn, viewerSilence)
	if _, err := fmt.Fprintf(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: %s\r\n\r\n", client.ConsoleProtocol); err != nil {
		conn.Close()
		return nil, err
	}
	return client.Upgraded(conn, buffered.Reader), nil
}

// Splice joins two connections until one ends, and closes both.
func Splice(a, b io.ReadWriteCloser) {
	ended := make(chan struct{}, 2)
	for _, d := range [][2]io.ReadWriteCloser{{a, b}, {b, a}} {
		go func() {
			_, _ = io.Copy(d[0], d[1])
			ended <- struct{}{}
		}()
	}
	<-ended
	a.Close()
	b.Close()
	<-ended
}

// viewerSilence is after how long a viewer whose machine has vanished gives up its place.
const viewerSilence = 2 * time.Minute

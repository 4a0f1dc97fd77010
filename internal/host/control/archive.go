// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"net"

	"tandem/client"
)

// DialArchive opens that connection through the control socket at path.
func DialArchive(ctx context.Context, path string) (net.Conn, error) {
	return dialStream(ctx, path, "/archive")
}

// DialOrigin opens a connection over which a copy asks for the blocks that its disks lack (package origin).
func DialOrigin(ctx context.Context, path string) (net.Conn, error) {
	return dialStream(ctx, path, "/origin")
}

func dialStream(ctx context.Context, path, route string) (net.Conn, error) {
	conn, err := (&net.Dialer{}).DialContext(ctx, "unix", path)
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	return client.Upgrade(conn, route)
}

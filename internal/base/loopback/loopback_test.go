// SPDX-License-Identifier: Apache-2.0

package loopback

import (
	"net"
	"os"
	"slices"
	"testing"
)

// A connection gets through only if its user is admitted, and not after its owner has become unknown.
func TestPrivate(t *testing.T) {
	me := uint32(os.Geteuid())
	for name, c := range map[string]struct {
		users            []uint32
		closes, admitted bool
	}{
		"the same user": {users: []uint32{me}, admitted: true},
		"another user":  {users: []uint32{me + 1}},
		"it has closed": {users: []uint32{0, me}, closes: true},
	} {
		t.Run(name, func(t *testing.T) {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			client, err := net.Dial("tcp", l.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			if c.closes {
				client.Close()
			}
			conn, err := listener{l, func(uid uint32) bool { return slices.Contains(c.users, uid) }, func() { l.Close() }}.Accept()
			if (err == nil) != c.admitted {
				t.Errorf("got %v, %v", conn, err)
			}
		})
	}
}

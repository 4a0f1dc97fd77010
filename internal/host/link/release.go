// SPDX-License-Identifier: Apache-2.0

package link

import (
	"crypto/tls"
	"encoding/binary"

	"tandem/internal/base/release"
)

// protocol is the ALPN name of the channel (RFC 7301). Each side begins with its release.Number, in 2 bytes.
const protocol = "tandem-channel/7"

// sendRelease names this copy's release. If the write fails, so does the next read.
func sendRelease(c *tls.Conn) { _ = binary.Write(c, binary.BigEndian, uint16(release.Current)) }

// checkRelease learns the peer's release, and returns a *release.Mismatch if this copy does not work with it.
func checkRelease(c *tls.Conn) error {
	var n uint16
	if err := binary.Read(c, binary.BigEndian, &n); err != nil {
		return err
	}
	return release.Check("the other copy", release.Number(n))
}

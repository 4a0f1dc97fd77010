// SPDX-License-Identifier: Apache-2.0

package link

import (
	"crypto/tls"
	"encoding/binary"
	"io"

	"tandem/internal/base/release"
)

// The ALPN names of the channel (RFC 7301). They differ only in how a copy names its release.
const (
	protocol   = "tandem-channel/7" // each side begins with its release.Number, in 2 bytes
	protocol10 = "tandem-channel/6" // no number: it counts as release 0.10, from which 0.8 and 0.9 can't be told

	// All earlier releases offer this name too. It is negotiated only to refuse them in plain words:
	// without a common name TLS fails with an alert, which both sides would take for a bad certificate.
	protocolTooOld = "tandem-channel"
)

// protocols has the preferred name first.
var protocols = []string{protocol, protocol10, protocolTooOld}

// sendRelease names this copy's release to a peer that expects it. If the write fails, so does the next read.
func sendRelease(c *tls.Conn) {
	if c.ConnectionState().NegotiatedProtocol == protocol {
		_ = binary.Write(c, binary.BigEndian, uint16(release.Current))
	}
}

// checkRelease learns the peer's release, and returns a *release.Mismatch if this copy does not work with it.
func checkRelease(c *tls.Conn) error {
	var n uint16
	switch c.ConnectionState().NegotiatedProtocol {
	case protocol:
		if err := binary.Read(c, binary.BigEndian, &n); err != nil {
			return err
		}
	case protocol10:
		n = 10
	}
	return release.Check("the other copy", release.Number(n))
}

// turnAway answers a dialer of another release, and waits until it hangs up, so that no reset overtakes the answer. A dialer that
// knows no release numbers sees a later version of the greeting, and asks for the same release on both hosts.
func turnAway(c *tls.Conn) {
	_, _ = c.Write(append(magic[:len(magic):len(magic)], version+1, byte(busy)))
	_, _ = io.Copy(io.Discard, c)
}

// SPDX-License-Identifier: Apache-2.0

package sandbox

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"strings"
)

// The user IDs of VMs and sandboxes. The range is above those that Debian and systemd give to users and containers, and
// below 2^31, which some programs take for a negative number.
const (
	firstID = 0x7800_0000
	countID = 0x0700_0000
)

// IsPrivateID reports whether a user ID is in that range.
func IsPrivateID(uid uint32) bool { return uid-firstID < countID }

// PrivateID draws a user ID at random. It returns false in a container that lacks the range.
func PrivateID() (uid uint32, ok bool) {
	ranges, err := os.ReadFile("/proc/self/uid_map")
	ok = errors.Is(err, fs.ErrNotExist) // the kernel has no user namespaces
	for line := range strings.Lines(string(ranges)) {
		var first, outside, count uint64
		_, _ = fmt.Sscan(line, &first, &outside, &count) // count stays 0 after an error
		ok = ok || first <= firstID && firstID+countID <= first+count
	}
	return firstID + rand.Uint32N(countID), ok
}

// SPDX-License-Identifier: Apache-2.0

package debian

import (
	"cmp"
	"fmt"
	"io/fs"
	"strings"
)

const zoneDir = "/usr/share/zoneinfo/"

// timeZone also writes /etc/timezone, which Debian no longer has, and which many containers mount.
func (r *Rootfs) timeZone(o *Options) {
	const utc = "Etc/UTC"
	zone := cmp.Or(o.TimeZone, o.Addon.TimeZone, utc)
	if rules, _ := r.Fs.ReadFile(zoneDir + zone); zone != utc && (!fs.ValidPath(zone) || !strings.HasPrefix(string(rules), "TZif")) {
		err := fmt.Errorf("the guest has no time zone %.60q: give a name such as Europe/Berlin with --time-zone", zone)
		if o.TimeZone != "" {
			r.do(err)
			return
		}
		o.Progress.Note(fmt.Sprintf("warning: using UTC, because %v", err))
		zone = utc
	}
	r.link("/etc/localtime", zoneDir+zone)
	r.File("/etc/timezone", 0o644, zone+"\n")
}

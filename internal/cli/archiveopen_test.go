// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"fmt"
	"strings"
	"testing"
)

// A port keeps its meaning with one VM, and needs a VM's name with several.
func TestParsePort(t *testing.T) {
	for line, want := range map[string]string{
		"5432 db": "5432 db 5432", "0:5432 db": "0 db 5432", "15432:5432 15432": "15432 15432 5432", "db:5432 db": "0 db 5432",
		"web:443 db web": "0 web 443", "8443:web:443 db web": "8443 web 443",
		"443 db web": "", "mail:25 db web": "", "web:0 web": "", "web: web": "", "1:2:web:3 web": "", "70000:1 web": "", "x:web:1 web": "",
	} {
		words := strings.Fields(line)
		local, p, err := parsePort(words[0], words[1:])
		if got := fmt.Sprint(local, " ", p.vm, " ", p.guest); (err != nil) != (want == "") || err == nil && got != want {
			t.Errorf("%s: %s, %v", line, got, err)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package support

import (
	"bytes"
	"regexp"
	"slices"
)

const jsonString = `"(?:\\.|[^"\\])*"`

var (
	// checkLists are a VM's checks in JSON. Each of them is a checkText.
	checkLists = regexp.MustCompile(`("check(?:s|_commands)"\s*:\s*\[)((?:\s*` + jsonString + `,?)+)`)
	checkText  = regexp.MustCompile(`(` + jsonString + `)`)
	// quotedChecks are checks inside an event or a line of a log. They may be cut off, so the rest of that text goes too.
	quotedChecks = regexp.MustCompile(`(?:\\"check(?:s|_commands)\\+":|--check(?:-command)? \\")\[?(?:\\+")?((?:\\.|[^"\\\n])+)`)
)

// redactChecks takes out the texts of checks, because no pattern can tell which of their words is a password.
func (b *Bundle) redactChecks(text []byte) []byte {
	if !bytes.Contains(text, []byte("check")) {
		return text
	}
	text = checkLists.ReplaceAllFunc(text, func(list []byte) []byte {
		part := checkLists.FindSubmatch(list)
		return slices.Concat(part[1], b.replace(part[2], checkText))
	})
	return b.replace(text, quotedChecks)
}

// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"strings"

	"tandem/client"
)

// KeptFields returns the fields that a request wants to leave as they are in the record that it replaces.
func KeptFields(ctx context.Context) []string {
	h, _ := ctx.Value(taskKey{}).(taskHeaders)
	return strings.FieldsFunc(h.request.Get(client.KeepHeader), func(r rune) bool { return r == ',' || r == ' ' })
}

// IfMatch returns the version from which a request was made, or "" if it names none.
func IfMatch(ctx context.Context) string {
	h, _ := ctx.Value(taskKey{}).(taskHeaders)
	return strings.Trim(h.request.Get("If-Match"), `"*`)
}

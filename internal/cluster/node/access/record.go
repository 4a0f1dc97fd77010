// SPDX-License-Identifier: Apache-2.0

package access

import (
	"strings"

	"tandem/client"
)

// limitedRole precedes the role in the record of a limited token. A record that has lost its limits is then
// refused, instead of allowing everything.
const limitedRole = "limited-"

// TokenOf decodes the record of a token. It fails if the role and the limits disagree.
func TokenOf(t client.APIToken) (client.Token, bool) {
	name, limited := strings.CutPrefix(t.Role, limitedRole)
	role, err := client.ParseRole(name)
	scope := client.Scope{VMs: t.VMs, Images: t.Images}
	return client.Token{ID: t.ID, Name: t.Name, Role: role, Hash: t.Hash, Made: t.Made, Expires: t.Expires, NoConsole: t.NoConsole, Scope: scope},
		err == nil && limited == scope.Limited()
}

func recordOf(t client.Token) client.APIToken {
	role := t.Role.String()
	if t.Limited() {
		role = limitedRole + role
	}
	return client.APIToken{ID: t.ID, Name: t.Name, Role: role, Hash: t.Hash, Made: t.Made, Expires: t.Expires, NoConsole: t.NoConsole, VMs: t.VMs, Images: t.Images}
}

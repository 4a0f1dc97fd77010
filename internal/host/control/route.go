// SPDX-License-Identifier: Apache-2.0

package control

import "net/url"

// CmdRoute changes the settings of the routed card.
const CmdRoute Command = "route"

// SetRoute gives one copy's routed card other addresses, DNS servers or another MTU. The guest's machine has no part in that, so a
// backup gets the order from its own daemon, which also makes its server's filters.
type SetRoute struct{ Settings string }

// Request implements Order.
func (o SetRoute) Request() (Command, url.Values) {
	return CmdRoute, url.Values{"settings": {o.Settings}}
}

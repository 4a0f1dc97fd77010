// SPDX-License-Identifier: Apache-2.0

package server

import (
	"net/url"

	"tandem/client"
	"tandem/internal/core/firewall"
	"tandem/internal/core/replica"
	"tandem/internal/host/control"
)

func allowOrder(q url.Values) (order, error) {
	rules, err := firewall.ParseRules(q["rule"])
	return func(r *replica.Replica) error { return r.SetRules(rules) }, err
}

func firewallOf(r *replica.Replica) (_ control.Firewall, dropped []client.Dropped) {
	f := r.Firewall()
	for _, t := range f.Dropped {
		dropped = append(dropped, client.Dropped{Reason: string(t.Reason), Explanation: t.Reason.Explanation(), Packets: t.Packets, Last: t.Last.String()})
	}
	return control.Firewall{Rules: firewall.Texts(f.Rules), Connections: f.Connections}, dropped
}

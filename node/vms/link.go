// SPDX-License-Identifier: Apache-2.0

package vms

import (
	"net/http"

	"tandem/api"
	"tandem/node/observe"
	"tandem/node/records"
	"tandem/node/relay"
	"tandem/nodeapi"
	"tandem/registry"
	"tandem/vmspec"
)

// PutLink sets the link of a network card in the running VM, and then in its record.
func (ed *Editor) PutLink(r *http.Request) (any, error) {
	q, _, s, v, err := records.AskedOf[nodeapi.LinkRequest](ed.records, r)
	if err != nil {
		return nil, err
	}
	switch cards := vmspec.Cards(v.Spec); {
	case q.Card < 0 || q.Card >= len(cards):
		return nil, api.Refuse("%s has no network card %d: it has %d, numbered from 0", v.Name, q.Card, len(cards))
	case cards[q.Card].Network == "none":
		return nil, api.Refuse("card %d of %s is connected to nothing: give it a network with tandem set while the VM is off", q.Card, v.Name)
	}
	if observe.IsThere(observe.InstanceOf(s, v).Primary) {
		o := relay.Order{Name: relay.OrderLinkUp, Slot: q.Card}
		if q.Down {
			o.Name = relay.OrderLinkDown
		}
		if err := ed.relay.Give(r, o); err != nil {
			return nil, err
		}
	}
	return ed.records.Rewrite(r.Context(), v.Name, func(s *registry.Spec) {
		if list, cards := s.Networks(), vmspec.Cards(*s); q.Card < len(cards) {
			cards[q.Card].Down = q.Down
			list[q.Card] = cards[q.Card].String()
			s.SetNetworks(list)
		}
	})
}

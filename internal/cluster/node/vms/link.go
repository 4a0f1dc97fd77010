// SPDX-License-Identifier: Apache-2.0

package vms

import (
	"context"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/nic"
)

// SetLink takes the link of a network card down, or brings it up.
func (ed *Editor) SetLink(ctx context.Context, name string, q client.LinkRequest) (registry.VM, error) {
	return ed.changer.Change(ctx, name, func(_ *registry.Snapshot, v registry.VM) (c client.HardwareChange, err error) {
		switch cards := v.Spec.Cards; {
		case q.Card < 0 || q.Card >= len(cards):
			err = api.Refuse("%s has no network card %d: it has %d, numbered from 0", v.Name, q.Card, len(cards))
		case cards[q.Card].Kind() == nic.KindNone:
			err = api.Refuse("card %d of %s is connected to nothing: give it a network with tandem set while the VM is off", q.Card, v.Name)
		}
		return client.HardwareChange{Kind: client.ChangeLink, Slot: q.Card, Down: q.Down}, err
	})
}

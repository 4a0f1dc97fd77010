// SPDX-License-Identifier: Apache-2.0

package bootfiles

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"slices"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/datapath"
	"tandem/internal/cluster/node/system"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/nic"
	"tandem/internal/host/route"
)

// goodBridges has the names of the bridges that have just passed, so that each is checked once for all VMs.
type goodBridges map[string]bool

// problem returns why this host can't put one of the cards on its bridge, or "".
func (good goodBridges) problem(devices system.Devices, cards []nic.Card) string {
	for _, c := range cards {
		if cfg, isTap := c.Tap(); isTap && !good[cfg.Bridge] {
			if err := devices.CheckBridge(cfg); err != nil {
				return err.Error()
			}
			good[cfg.Bridge] = true
		}
	}
	return ""
}

// vetRoute examines a routed card on this host. The records know only the addresses of the cluster's own networks.
func (bf *Finder) vetRoute(cards []nic.Card) datapath.Opinion {
	var machines []netip.Addr
	for _, h := range bf.records.Last().Nodes {
		if ip, err := netip.ParseAddr(h.Address); err == nil {
			machines = append(machines, ip)
		}
	}
	for _, c := range cards {
		if card, routed := c.Route(); routed {
			return bf.local.System.VetRoute(card, machines)
		}
	}
	return datapath.Opinion{}
}

// nameStranger names the machine that answers at a card's address, if it is a VM that the caller may see.
func nameStranger(scope client.Scope, s *registry.Snapshot, o *datapath.Opinion) {
	if o.Stranger == "" {
		return
	}
	for _, v := range s.VMs {
		if scope.HasVM(v.Name) && slices.ContainsFunc(v.Cards(), func(c nic.Card) bool { return c.MAC.String() == o.Stranger }) {
			o.Refusal = fmt.Sprintf("the VM %s has that address, and would be cut off: choose an unused one", v.Name)
		}
	}
}

// judgeRoute refuses a routed card that would do harm, and warns of one that may not work.
func judgeRoute(findings []Finding) (warnings []string, err error) {
	var remote []netip.Addr
	for _, f := range findings {
		if f.Route.Refusal != "" {
			return nil, api.Failf(http.StatusConflict, "on %s, %s", f.host, f.Route.Refusal)
		}
		if f.Route.Trouble != "" {
			warnings = append(warnings, f.host+" can't run this VM: "+f.Route.Trouble)
		}
		for _, ip := range f.Route.Remote {
			if !slices.Contains(remote, ip) {
				remote = append(remote, ip)
				warnings = append(warnings, ip.String()+" is in no subnet of "+f.host+": check it for a typo, or have BGP or tandem address set lead the network to it")
			}
		}
	}
	return warnings, nil
}

// JudgeCards checks the hosts' findings about a VM's bridges and routed card.
func JudgeCards(findings []Finding) (warnings []string, err error) {
	routed, err := judgeRoute(findings)
	if err != nil {
		return nil, err
	}
	warnings, err = judgeBridge(findings)
	return append(warnings, routed...), err
}

// SurveyCards asks all hosts whether they can connect a VM's cards.
func (bf *Finder) SurveyCards(ctx context.Context, s *registry.Snapshot, spec vmspec.Spec) (warnings []string, err error) {
	q := bootRequest{Cards: spec.Networks()}
	return JudgeCards(bf.Survey(ctx, s, q))
}

// VetChange refuses a change of the routed card of a VM that runs, if it would do harm or would not work on some server.
func (bf *Finder) VetChange(ctx context.Context, s *registry.Snapshot, before, now route.Config) error {
	return vetChange(before, now, func(card route.Config) []Finding {
		network := route.Prefix + card.String()
		return bf.Survey(ctx, s, bootRequest{Cards: []string{network}})
	})
}

func vetChange(before, now route.Config, survey func(route.Config) []Finding) error {
	var findings []Finding
	if gained := now.Gained(before); len(gained.Addresses) > 0 { // at the other addresses, the servers would find the guest itself
		findings = survey(gained)
	}
	if _, err := judgeRoute(findings); err != nil {
		return err
	}
	if now.MTUOrUsual() > before.MTUOrUsual() {
		findings = append(findings, survey(now)...)
	}
	for _, f := range findings {
		if f.Route.Trouble != "" {
			return api.Failf(http.StatusConflict, "%s could no longer run this VM: %s", f.host, f.Route.Trouble)
		}
	}
	return nil
}

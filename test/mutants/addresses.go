// SPDX-License-Identifier: Apache-2.0

package main

// ofAddresses are the bugs in the agents of routed addresses, and in the commands that handle such an address.
var ofAddresses = []mutant{
	{"addresses: a call continues on a server that has lost the primary", "internal/cluster/node/addresses/controller.go",
		"== arrival.End {\n\t\t\tw.endCall()", "== arrival.End {\n\t\t\t_ = w", "./test/routed", "TestHangingCall", ""},
	{"addresses: a call continues although its agent was replaced", "internal/cluster/node/addresses/controller.go",
		"case arrival.End:\n\t\tw.endCall()", "case arrival.End:", "./test/routed", "TestHangingCall", ""},
	{"addresses: silence after a proof never leads to a call", "internal/cluster/arrival/arrival.go",
		"s.IsSettled() && now-st.Away > lateTime", "s.IsSettled()", "./test/routed", "TestLateCall", ""},
	{"addresses: a direct packet is a proof while others are forwarded", "internal/cluster/arrival/arrival.go",
		" && s.Forwarded > overlapTime", "", "./internal/cluster/arrival", "TestArrival", ""},
	{"addresses: a new daemon without a quorum knows no agent", "internal/cluster/node/addresses/controller.go",
		"ac.records.Last()", "ac.records.Newest()", "./test/routed", "TestWithoutQuorum", ""},
	{"addresses: the address stays on the server's interface", "internal/cluster/node/addresses/calls.go",
		"ac.dropLocal(of.Address)", "", "./test/routed", "TestAddressFollows", ""},
	{"addresses: an agent's secrets are stored as plain text", "internal/cluster/registry/address.go",
		"f(r.Agents[at].Sealed)", "r.Agents[at].Sealed", "./test/routed", "TestBrokenAgent", ""},
	{"addresses: a server is safe to switch off while it forwards", "internal/cluster/judge/addresses.go",
		"!r.Settled &&", "false &&", "./test/routed", "TestMaintenance", ""},
	{"addresses: a standard agent gets any parameter", "internal/cluster/ocf/ocf.go",
		`s.address != "" &&`, "false &&", "./internal/cluster/ocf", "TestCheck", ""},
	{"addresses: a clone takes the address", "internal/cluster/specs/cards.go",
		"== nic.OwnAddresses {", "== nic.OwnAddresses && false {", "./internal/cluster/specs", "TestCopiesLoseTheRoute", ""},
	{"addresses: a server is safe to switch off while its call may still land", "internal/cluster/arrival/arrival.go",
		" || now-st.Away >= providerTime)", " || true)", "./internal/cluster/arrival", "TestStays", ""},
	{"addresses: an answer ignores the server that the request has entered at", "internal/host/route/gateway.go",
		"a.exit = Mark{Through, mark.Server}", "", "./internal/host/route", "TestAnswersGoBack", ""},
	{"addresses: a guest's checksum may go into its IP header", "internal/host/route/outgoing.go",
		"case !ok, partial && int(o.CsumStart) < h.end:", "case !ok:", "./internal/host/route", "TestOffloadsKeepWhatWasChecked", ""},
	{"addresses: a guest reaches its server's private addresses", "internal/cluster/wiring/programs.go",
		"p.own(p.public(f.is4), f.is4)", "p.own(p.network.Devices, f.is4)", "./internal/cluster/wiring", "TestPrivateAddresses", ""},
	{"addresses: a replica can send from any address", "internal/cluster/wiring/programs.go",
		"b.ifIn(source, only(g.ip), ", "b.ifIn(source, netip.PrefixFrom(g.ip, 0), ", "./internal/cluster/wiring", "TestTapIsConfined", ""},
	{"addresses: a routed guest stays on a server that cuts it off", "internal/cluster/judge/routed.go",
		"seen || !p.find(client.TestAddress, in).Proven() ||", "seen || true ||", "./test/truth", "TestRoutedFaults", ""},
}

// SPDX-License-Identifier: Apache-2.0

package trial

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"tandem/internal/core/vswitch"
	"tandem/internal/image/boot"
	"tandem/internal/machine/event"
	"tandem/internal/machine/packet"
)

// Result is the outcome of one check.
type Result string

// The results. A check that could not be made does not fail the trial.
const (
	Passed     Result = "ok"
	Failed     Result = "failed"
	NotChecked Result = "not checked"
)

// Finding is one check and its outcome.
type Finding struct {
	Check  string `json:"check"`
	Result Result `json:"result"`
	Detail string `json:"detail"`
}

// Report is what a trial has found. The guest's text in it has no control characters.
type Report struct {
	OK       bool      `json:"ok"`
	Findings []Finding `json:"findings"`
	Console  []string  `json:"console"` // the serial console's last lines
}

func (t *Trial) report() Report {
	r := Report{Findings: []Finding{{"login", t.login.Result, t.login.Detail}}, Console: t.console.lastLines()}
	if t.mounts == nil {
		r.Findings = append(r.Findings, Finding{"file systems", NotChecked, "tandem cannot read the root file system"})
	}
	for i := range t.mounts {
		r.Findings = append(r.Findings, mountFinding(&t.mounts[i]))
	}
	for i, c := range t.cards {
		r.Findings = append(r.Findings, c.finding(i+1, t.login.Result == Passed))
	}
	r.OK = !slices.ContainsFunc(r.Findings, func(f Finding) bool { return f.Result == Failed })
	return r
}

func mountFinding(m *boot.Mount) Finding {
	f := Finding{Check: "mount " + printable(m.Point), Result: Failed}
	switch mounted, sure := m.Mounted(); {
	case mounted:
		f.Result, f.Detail = Passed, "mounted"
	case m.Missing:
		f.Detail = "on none of the disks"
	case sure:
		f.Detail = "not mounted for writing"
	default:
		f.Result, f.Detail = NotChecked, cmp.Or(m.Unknown, "nothing was written to it")
	}
	f.Detail = printable(m.Device) + ": " + f.Detail
	return f
}

// card is what a network card has sent.
type card struct {
	slot    event.DeviceID
	mac     vswitch.MAC
	spare   bool // the guest has no configuration for it
	up      bool
	dhcp    bool
	address netip.Addr
}

func (c *card) sent(frame []byte) {
	c.up = true
	if ip, ok := vswitch.SourceIPv4(frame); ok {
		c.address = netip.AddrFrom4(ip)
	}
	const clientPort, serverPort = 68, 67
	p, _ := packet.InFrame(frame)
	d, _ := p.Datagram()
	c.dhcp = c.dhcp || d.From.Port() == clientPort && d.To.Port() == serverPort
}

func (c *card) finding(number int, booted bool) Finding {
	f := Finding{fmt.Sprintf("network card %d", number), Passed, "up"}
	switch {
	case c.dhcp:
		f.Detail = "up, and asks for an address by DHCP"
	case c.address.IsValid():
		f.Detail = "up, with the address " + c.address.String()
	case !c.up && !booted:
		f.Result, f.Detail = NotChecked, "sent nothing before the boot failed"
	case !c.up && c.spare:
		f.Result, f.Detail = NotChecked, "sent nothing, and the guest's network configuration does not name it"
	case !c.up:
		f.Result, f.Detail = Failed, "sent nothing, so the guest has no driver or no configuration for it"
	}
	f.Detail = c.mac.String() + ": " + f.Detail
	return f
}

// SPDX-License-Identifier: Apache-2.0

package web

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"tandem/client"
)

// visitWithFirmware gives the VM web UEFI and a disc, and opens the page of a VM.
func (f *fake) visitWithFirmware(b *browser, role client.Role, vm string) {
	f.mu.Lock()
	spec := maps.Clone(f.vms[0]["spec"].(object))
	spec["labels"], spec["cdrom"], f.vms[0]["spec"] = []string{"x86-64 firmware"}, "/srv/iso/debian.iso", spec
	f.mu.Unlock()
	b.Size(1180, 900, "light")
	b.Ask("Page.navigate", object{"url": f.srv.URL + "/#/vm/" + vm}, nil)
	b.Until("document.readyState == 'complete' && !!document.querySelector('#token')")
	b.Eval(fmt.Sprintf("document.querySelector('#token').value = %q", f.tokens[role]))
	b.Click("#login")
}

// hardware changes a VM's disc, crash policy, boot order and network cards, reads what its guest agent reports,
// and creates a router from an installer's ISO image.
func hardware(t *testing.T, b *browser) {
	f := newFake(t)
	f.visitWithFirmware(b, client.Admin, "web")
	submit := func(values ...string) {
		for i := 0; i < len(values); i += 2 {
			b.Choose(fmt.Sprintf("dialog [name=%s]:enabled", values[i]), values[i+1])
		}
		b.Click("#ask-yes")
		b.Until("!document.querySelector('dialog')")
	}
	b.Click("#eject")
	b.Shows("#toasts", "is ejected")
	b.Click("#insert")
	submit("cdrom", "/srv/iso/rescue.iso")
	b.Click("#do-crash")
	submit("on_crash", "reset")
	b.Until("document.querySelector('#do-boot').disabled && document.querySelector('#do-cards').disabled")
	b.Shot("hardware")
	f.mu.Lock()
	f.vms[0]["power"] = false
	f.vms[0]["agent"] = client.GuestInfo{HostName: "<b>web</b>", System: "Debian GNU/Linux 13", Addresses: []string{"10.0.0.7/24"},
		FileSystems: []client.GuestFileSystem{{MountPoint: "/var", Total: 8 << 30, Free: 3 << 30}}}
	f.hub.Publish("vm", f.vms[0])
	f.mu.Unlock()
	for _, fact := range []string{"<b>web</b>", "10.0.0.7/24", "Free on /var"} {
		b.Shows("body", fact)
	}
	b.Shot("agent")
	b.Click("#do-boot")
	submit("boot_order", "cdrom,disk")
	b.Click("#do-cards")
	submit("cards", "tap:a\ntap:b,vlan=7\n")

	b.Key("g")
	b.Click("#create")
	b.Choose("#new-source", "iso")
	b.Until("document.querySelector('#new-replicated-size').required")
	b.Click("#new-card")
	b.Click("#new-card")
	b.Choose("#new-link3", "route")
	b.Shot("create-iso")
	submit("name", "fw", "route3", "10.0.0.50, 2001:db8::50", "bus", "nvme", "cdrom", "/srv/iso/router.iso", "firmware", "bios", "size", "4", "vlan2", "20", "on_crash", "report")
	if want := []string{`DELETE /v1/vms/web/cdrom `, `PUT /v1/vms/web/cdrom {"file":"/srv/iso/rescue.iso"}`, `PATCH /v1/vms/web {"settings":{"on_crash":"reset"}}`,
		`PATCH /v1/vms/web {"settings":{"boot_order":"cdrom,disk"}}`, `PATCH /v1/vms/web {"settings":{"network":"tap:a","more_networks":["tap:b,vlan=7"]}}`,
		`POST /v1/vms {"name":"fw","ft":true,"start":true,"spec":{"cpus":1,"memory":1073741824,"disks":["replicated,bus=nvme","empty","empty"],"disk_sizes":[4294967296],` +
			`"network":"tap:vm-fw-0,bridge=br0,model=e1000e","more_networks":["tap:vm-fw-1,bridge=br0,vlan=20,model=e1000e","route:10.0.0.50,2001:db8::50,model=e1000e"],` +
			`"arch":"amd64","firmware":"bios","cdrom":"/srv/iso/router.iso","on_crash":"report"}}`,
	}; !slices.Equal(f.did(), want) {
		t.Errorf("asked for %q", f.did())
	}
}

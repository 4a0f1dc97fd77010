// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"time"

	"tandem/api"
	"tandem/registry"
)

// PinRequest makes a VM boot, from its next start on, what the names in its spec mean now.
type PinRequest struct {
	Image string `json:"image,omitempty"` // another image to boot; default: the one that the VM names
}

// PinVM asks for that.
func (c *Client) PinVM(ctx context.Context, vm string, q PinRequest) error {
	return c.call(ctx, "POST", "/vms/"+url.PathEscape(vm)+"/pin", q, nil)
}

func (n *Node) postPin(r *http.Request) (any, error) {
	q, c, s, v, err := askedOf[PinRequest](n, r)
	if err != nil {
		return nil, err
	}
	if v.Deleted {
		return nil, refuse("%s is being deleted", v.Name)
	}
	was := v.Spec
	v.Spec.Image, v.Spec.Arch = cmp.Or(q.Image, was.Image), ""
	if err := check(CreateRequest{Name: v.Name, Spec: v.Spec}); err != nil {
		return nil, api.Fail(http.StatusBadRequest, err)
	}
	dropDisc(&v.Spec) // the disc stays what it is, and its file may be gone
	ask := bootRequestOf(v.Spec)
	ask.Keep = true
	if err := n.fetchFirmware(r.Context(), s, &ask); err != nil {
		return nil, err
	}
	findings := n.survey(r.Context(), s, ask)
	if err := pin(&v.Spec, findings, n.set.Name); err != nil {
		return nil, refuse("%w", err)
	}
	putDisc(&v.Spec, was.CDROM, cmp.Or(was.Pins, &registry.Pins{}).CDROM)
	if v.Spec.Arch != was.Arch && (was.Arch != "" || was.Pins != nil) {
		return nil, refuse("%s is a guest for %s, and these files are for %s: choose an image for the same processor", v.Name, cmp.Or(was.Arch, "riscv64"), cmp.Or(v.Spec.Arch, "riscv64"))
	}
	warnings := warnOfOlderHosts(v.Name, v.Spec, olderHosts(findings))
	if old := cmp.Or(was.Pins, &registry.Pins{}).Seed; old != v.Spec.Pins.Seed && (on(s, v) || there(instanceOf(s, v).Primary)) {
		v.Spec.Pins.Seed = old // a new backup must have the devices of the running machine
		warnings = append(warnings, "the image's cloud-init seed differs, and a running VM keeps its devices: to change the seed too, stop "+v.Name+" and pin it again")
	}
	if err := makeRoomForSeed(&v.Spec); err != nil {
		return nil, err
	}
	n.spread(r.Context(), s, v.Spec)
	v.Revision++
	v.Told = time.Now().Unix()
	if err := c.SaveVM(r.Context(), s, v); err != nil {
		return nil, err
	}
	n.asked(r, c, v.Name, 0, "pin the boot files, effective at the next start")
	n.warn(r.Context(), c, v.Name, warnings)
	return v, nil
}

// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"net/url"
	"time"
)

// FenceDevice switches the power of a server, through one of the standard fence agents.
type FenceDevice struct {
	Agent   string            `json:"agent"` // such as fence_ipmilan
	Options map[string]string `json:"options"`
}

// FenceInfo describes the fence device of a server. It leaves out the secret options.
type FenceInfo struct {
	Host string `json:"host"`
	FenceDevice
	Tested  time.Time `json:"tested,omitzero"`   // when it has switched that server off and on
	Seconds float64   `json:"seconds,omitempty"` // that it took in that test to confirm "off"; 0 if release 0.9 has tested it
	Trouble string    `json:"trouble,omitempty"` // why it would not be used now
}

// FenceDevices lists the fence devices.
func (c *Client) FenceDevices(ctx context.Context) (list []FenceInfo, err error) {
	return list, c.call(ctx, "GET", "/fence-devices", nil, &list)
}

// SetFenceDevice adds or replaces the fence device of a server.
func (c *Client) SetFenceDevice(ctx context.Context, host string, d FenceDevice) error {
	return c.call(ctx, "PUT", "/fence-devices/"+url.PathEscape(host), d, nil)
}

// DeleteFenceDevice removes the fence device of a server.
func (c *Client) DeleteFenceDevice(ctx context.Context, host string) error {
	return c.call(ctx, "DELETE", "/fence-devices/"+url.PathEscape(host), nil, nil)
}

// TestFenceDevice begins the task that switches an evacuated server off and on.
func (c *Client) TestFenceDevice(ctx context.Context, host string) error {
	return c.call(ctx, "POST", "/fence-devices/"+url.PathEscape(host)+"/test", nil, nil)
}

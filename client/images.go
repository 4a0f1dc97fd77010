// SPDX-License-Identifier: Apache-2.0

package client

import "context"

// ImageInfo is a named image on one host.
type ImageInfo struct {
	Name     string `json:"name"`
	Host     string `json:"host"`
	Arch     string `json:"architecture,omitempty"`
	Source   string `json:"source,omitempty"`  // what it was made of
	DiskSize int64  `json:"disk_size"`         // in bytes
	Problem  string `json:"problem,omitempty"` // why it cannot be used
}

// Images lists the images of all hosts that answer.
func (c *Client) Images(ctx context.Context) (list []ImageInfo, err error) {
	return list, c.call(ctx, "GET", "/images", nil, &list)
}

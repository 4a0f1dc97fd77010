// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"encoding/json"
	"net"
	"strconv"
	"time"
)

// FileVersion is what a guest's disks have at a path from a time on.
type FileVersion struct {
	Time      time.Time `json:"time"`
	State     FileState `json:"state"`
	AfterGap  bool      `json:"after_gap,omitempty"` // It came about at a time that the archive lacks.
	Cut       bool      `json:"cut,omitempty"`       // of the first one: the history before it was not searched
	Directory bool      `json:"directory,omitempty"`
	Size      uint64    `json:"size" api:"no-format"`
	SHA256    string    `json:"sha256,omitempty"` // Of the content, or of a directory's names.
}

// FileState says how a version differs from the one before.
type FileState string

// The states. A path is present or absent where nothing earlier is known.
const (
	FilePresent    FileState = "present"
	FileAbsent     FileState = "absent"
	FileCreated    FileState = "created"
	FileChanged    FileState = "changed"
	FileDeleted    FileState = "deleted"
	FileUnreadable FileState = "unreadable"
)

// FileVersions lists the changes of a guest's file from a moment up to a time, or to the latest moment if that is zero.
// If disk is not negative, only that disk is searched.
func (c *Client) FileVersions(ctx context.Context, vm string, from Moment, until time.Time, path string, disk int) (list []FileVersion, err error) {
	v := from.query()
	v["from"] = v["time"]
	if v.Del("time"); !until.IsZero() {
		v.Set("until", until.Format(time.RFC3339Nano))
	}
	if v.Set("path", path); disk >= 0 {
		v.Set("disk", strconv.Itoa(disk))
	}
	resp, err := c.do(ctx, "GET", archivePath(vm, "/versions?"+v.Encode()), nil)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	return list, json.NewDecoder(resp.Body).Decode(&list)
}

// SearchArchive runs copies of moments that are cut off from every network, for as long as the connection lasts. The OpenAPI document
// describes its protocol.
func (c *Client) SearchArchive(ctx context.Context, vm string, first Moment) (net.Conn, error) {
	return c.upgrade(ctx, "/v1"+archivePath(vm, "/search?"+first.query().Encode()))
}

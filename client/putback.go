// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"time"
)

// PutBackRequest asks for a file or a directory of a running guest to be made as it was at a moment.
type PutBackRequest struct {
	Moment      `api:"needs-time"`
	Path        GuestName `json:"path"`                   // absolute, and spelled as in a listing
	RemoveAdded bool      `json:"remove_added,omitempty"` // remove the files that did not exist then
	DryRun      bool      `json:"dry_run,omitempty"`
	Force       bool      `json:"force,omitempty"` // also replace and remove files that are open for writing
}

// PutBackSummary is the result of a TaskPutBack. It names no file, because those who may only view tasks can read it.
type PutBackSummary struct {
	Time    time.Time `json:"time,omitzero"`
	Undo    time.Time `json:"undo,omitzero"`                  // the moment before the first write, if there was one
	Restore int       `json:"restore" api:"optional"`         // paths that were changed or deleted since Time
	Added   int       `json:"added" api:"optional"`           // paths that were added since
	Bytes   int64     `json:"bytes" api:"optional,no-format"` // of the files that have to be written
}

// PutBackReport says what was put back, or would be. Each list has at most MaxPutBackList entries.
type PutBackReport struct {
	PutBackSummary
	Path     GuestName     `json:"path,omitempty"`  // where the symbolic links of the request's path have led
	Paths    []PutBackPath `json:"paths,omitempty"` // the first 10000 paths that differ
	Warnings []string      `json:"warnings,omitempty"`
	Error    string        `json:"error,omitempty"` // why the task has failed
}

// MaxPutBackList bounds the lists of a PutBackReport.
const MaxPutBackList = 10_000

// PutBackPath is a path that differs from the moment. That of a directory ends with a slash.
type PutBackPath struct {
	Path   GuestName     `json:"path" api:"optional"`
	Action PutBackAction `json:"action" api:"optional"`
	// "added", "deleted", or what has changed.
	Why []string `json:"why" jsonschema:"enum=added,enum=deleted,enum=type,enum=content,enum=mode,enum=owner,enum=attributes,enum=time" api:"optional"`
}

// PutBackAction is what is done with such a path.
type PutBackAction string

// The actions. The last two are for added paths.
const (
	PutBackRestore PutBackAction = "restore"
	PutBackRemove  PutBackAction = "remove"
	PutBackKeep    PutBackAction = "keep"
)

// PutBack begins a TaskPutBack, and returns when that has ended in any way. The task continues if the request is cancelled.
func (c *Client) PutBack(ctx context.Context, vm string, q PutBackRequest) (r PutBackReport, err error) {
	return r, c.call(ctx, "POST", archivePath(vm, "/put-back"), q, &r)
}

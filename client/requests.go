// SPDX-License-Identifier: Apache-2.0

package client

import (
	"slices"
)

// keptRequests is how many requests a VM's record remembers.
const keptRequests = 8

// NoteRequest remembers that a request has been carried out, so that it is not repeated. An empty digest is ignored.
func (v *VMRecord) NoteRequest(digest string) {
	if digest != "" {
		v.Requests = append(slices.Clone(v.Requests[max(0, len(v.Requests)-keptRequests+1):]), digest)
	}
}

// SPDX-License-Identifier: Apache-2.0

package client

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
)

// MaxRequest bounds the body of a request, in bytes.
const MaxRequest = 1 << 20

// Failure is an error with its status code.
type Failure struct {
	Code int
	Err  error
	Role Role // that is missing

	Reason Reason // if empty, the status code's name is sent
}

func (f Failure) Error() string { return f.Err.Error() }

// Unwrap implements the errors package's interface.
func (f Failure) Unwrap() error { return f.Err }

// ProblemBody is the body of an answer that is not good.
type ProblemBody struct {
	Error string `json:"error"` // a human-readable message
	// For programs: no-such-vm, no-such-node, no-such-route and the like, out-of-scope, vm-exists, needs-confirmation, not-yet,
	// filling-failed, task-conflict, deletion-protected, or else the name of the status, such as conflict.
	Code Reason `json:"code,omitempty"`
	Role *Role  `json:"role,omitempty" jsonschema:"enum=view,enum=operate,enum=admin"`
}

// Problem reads what Tell has written.
func Problem(resp *http.Response) error {
	p := ProblemBody{}
	if json.NewDecoder(io.LimitReader(resp.Body, MaxRequest)).Decode(&p) != nil || p.Error == "" {
		p.Error = resp.Status
	}
	f := Failure{Code: resp.StatusCode, Err: errors.New(p.Error), Reason: p.Code}
	if p.Role != nil {
		f.Role = *p.Role
	}
	return f
}

// SPDX-License-Identifier: Apache-2.0

package control

import (
	"errors"
	"fmt"

	"tandem/client"
)

// The refusals that a caller can act on. An error of a command that is one of them is ErrRefused too.
var (
	ErrInUse     = errors.New("the disk may be idle in a moment")
	ErrUndecided = errors.New("the command may or may not have been carried out")
)

// The codes of these refusals in an answer. Every other refusal has CodeRefused.
const (
	CodeInUse     client.Reason = "in-use"
	CodeUndecided client.Reason = "undecided"
	CodeRefused   client.Reason = "refused"
)

// ErrSlow is the error of a command that the replica's loop has not finished in time.
var ErrSlow = fmt.Errorf("the replica has not answered for %v", CommandTime)

// ErrGone is the error of a command that a copy has not served before its end.
var ErrGone = fmt.Errorf("%w: this copy has ended", ErrRefused)

// refusal is the answer to a command that was not accepted.
type refusal struct{ body client.ProblemBody }

func (r refusal) Error() string { return r.body.Error }

// Is implements the errors package's interface.
func (r refusal) Is(target error) bool {
	return target == ErrInUse && r.body.Code == CodeInUse || target == ErrUndecided && r.body.Code == CodeUndecided
}

// SPDX-License-Identifier: Apache-2.0

package control

import (
	"errors"
	"fmt"
	"strings"

	"tandem/client"
	"tandem/internal/core/replica"
)

// The refusals that a caller can act on. An error of a command that is one of them is ErrRefused too.
var (
	ErrInUse     = errors.New("the disk may be idle in a moment")
	ErrUndecided = errors.New("the command may or may not have been carried out")
)

// The codes of these refusals in an answer. Every other refusal has codeRefused.
const (
	codeInUse     client.Reason = "in-use"
	codeUndecided client.Reason = "undecided"
	codeRefused   client.Reason = "refused"
)

// errSlow is the error of a command that the replica's loop has not finished in time.
var errSlow = fmt.Errorf("the replica has not answered for %v", commandTime)

func codeOf(err error) client.Reason {
	switch {
	case errors.Is(err, replica.ErrInUse):
		return codeInUse
	case errors.Is(err, errSlow), errors.Is(err, errGone):
		return codeUndecided
	}
	return codeRefused
}

// refusal is the answer to a command that was not accepted.
type refusal struct{ body client.ProblemBody }

func (r refusal) Error() string { return r.body.Error }

// Is implements the errors package's interface. A copy of release 0.6 or earlier sends no code, but its texts no longer change.
func (r refusal) Is(target error) bool {
	code, text := r.body.Code, r.body.Error
	switch target {
	case ErrInUse:
		return code == codeInUse || code == "" && strings.Contains(text, "the guest uses the disk")
	case ErrUndecided:
		return code == codeUndecided || code == "" && (text == errSlow.Error() || text == errGone.Error())
	}
	return false
}

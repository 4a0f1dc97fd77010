// SPDX-License-Identifier: Apache-2.0

package server

import (
	"errors"

	"tandem/client"
	"tandem/internal/core/replica"
	"tandem/internal/host/control"
)

func codeOf(err error) client.Reason {
	switch {
	case errors.Is(err, replica.ErrInUse):
		return control.CodeInUse
	case errors.Is(err, control.ErrSlow), errors.Is(err, control.ErrGone):
		return control.CodeUndecided
	}
	return control.CodeRefused
}

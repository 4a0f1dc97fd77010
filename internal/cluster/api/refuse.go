// SPDX-License-Identifier: Apache-2.0

package api

import (
	"fmt"
	"net/http"

	"tandem/client"
)

// Refuse returns an error with the status 400 Bad Request.
func Refuse(format string, args ...any) error {
	return Failf(http.StatusBadRequest, format, args...)
}

// NotFound returns an error with the status 404, for an object of the kind what.
func NotFound(what, name string) error {
	return client.Failure{Code: http.StatusNotFound, Reason: client.NoSuch(what), Err: fmt.Errorf("there is no %s %s", what, name)}
}

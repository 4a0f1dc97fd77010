// SPDX-License-Identifier: Apache-2.0

package api

import (
	"fmt"
	"net/http"
)

func Refuse(format string, args ...any) error {
	return Failf(http.StatusBadRequest, format, args...)
}

func NotFound(what, name string) error {
	return Failure{Code: http.StatusNotFound, Reason: NoSuch(what), Err: fmt.Errorf("there is no %s %s", what, name)}
}

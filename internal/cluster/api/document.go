// SPDX-License-Identifier: Apache-2.0

package api

import (
	_ "embed"
	"net/http"
)

var (
	//go:embed openapi.yaml
	routesDocument string
	//go:embed schemas.yaml
	schemasDocument string // it continues the components of openapi.yaml
)

// Document describes the API in OpenAPI 3.1. make reference writes its two files (document_test.go).
func Document() []byte { return []byte(routesDocument + schemasDocument) }

func getDocument(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/yaml")
	_, _ = w.Write(Document())
}

// SPDX-License-Identifier: Apache-2.0

package api

import (
	_ "embed"
	"fmt"
	"net/http"
	"slices"
	"strings"
)

var (
	//go:embed openapi.yaml
	routesDocument string
	//go:embed schemas.yaml
	schemasDocument string // it continues the components of openapi.yaml
)

// Document describes some routes and the server's own in OpenAPI 3.1. It is openapi.yaml, in which each operation gets
// its role from the table of routes, and the answer for errors. A test of package node checks that both have the same routes.
func Document(routes []Route) (b []byte) {
	routes = append(new(Server).ownRoutes(), routes...)
	var path string
	for line := range strings.Lines(routesDocument) {
		b = append(b, line...)
		key, _, _ := strings.Cut(line, ":")
		if strings.HasPrefix(key, "  /") {
			path = key[2:]
		} else if key == "      responses" {
			b = append(b, "        default: {$ref: \"#/components/responses/Problem\"}\n"...)
		}
		pattern := strings.ToUpper(strings.TrimPrefix(key, "    ")) + " " + path
		if i := slices.IndexFunc(routes, func(r Route) bool { return r.Pattern == pattern }); i >= 0 {
			b = fmt.Appendf(b, "      x-role: %v\n", routes[i].Role)
		}
	}
	return append(b, schemasDocument...)
}

func (s *Server) getDocument(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/yaml")
	_, _ = w.Write(s.document())
}

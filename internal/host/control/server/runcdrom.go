// SPDX-License-Identifier: Apache-2.0

package server

import (
	"net/http"
	"strings"
)

// postOfRun serves the only commands that a VM of tandem run accepts.
func (s *Server) postOfRun(w http.ResponseWriter, req *http.Request) {
	if name := req.PathValue("command"); !strings.HasPrefix(name, "cdrom-") && !strings.HasPrefix(name, "link-") {
		http.NotFound(w, req)
		return
	}
	s.post(w, req)
}

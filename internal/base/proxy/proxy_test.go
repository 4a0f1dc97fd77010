// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"net/http"
	"net/url"
	"testing"
)

// After Confine, libraries find no proxy, while webhooks and archives still do, with the exceptions that the environment makes.
func TestConfine(t *testing.T) {
	t.Setenv("HTTPS_PROXY", "http://proxy.invalid:3128")
	t.Setenv("NO_PROXY", "near.invalid")
	if err := Confine(); err != nil {
		t.Fatal(err)
	}
	for host, proxied := range map[string]bool{"far.invalid": true, "near.invalid": false} {
		r := &http.Request{URL: &url.URL{Scheme: "https", Host: host}}
		library, _ := http.ProxyFromEnvironment(r)
		if ours, _ := http.DefaultTransport.(*http.Transport).Proxy(r); library != nil || (ours != nil) != proxied {
			t.Errorf("%s: libraries use %v, and webhooks %v", host, library, ours)
		}
	}
}

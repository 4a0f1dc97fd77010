// SPDX-License-Identifier: Apache-2.0

// Package proxy keeps a cluster's own traffic away from the proxy that HTTPS_PROXY names.
package proxy

import (
	"net/http"
	"net/url"
	"os"

	"golang.org/x/net/http/httpproxy"
)

// FromEnvironment is http.ProxyFromEnvironment for traffic that leaves the cluster. Confine does not affect it.
func FromEnvironment(r *http.Request) (*url.URL, error) {
	return httpproxy.FromEnvironment().ProxyFunc()(r.URL)
}

// Confine leaves the proxy only to http.DefaultTransport, FromEnvironment and child processes. It must come before any request.
//
// etcd's members reach each other through http.ProxyFromEnvironment, and have no option against that. That function reads the
// environment only once, so it is shown one that exempts all hosts.
func Confine() error {
	const name = "NO_PROXY"
	old, had := os.LookupEnv(name)
	if err := os.Setenv(name, "*"); err != nil {
		return err
	}
	_, _ = http.ProxyFromEnvironment(&http.Request{URL: &url.URL{}})
	http.DefaultTransport.(*http.Transport).Proxy = FromEnvironment
	if had {
		return os.Setenv(name, old)
	}
	return os.Unsetenv(name)
}

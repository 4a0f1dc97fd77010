// SPDX-License-Identifier: Apache-2.0

package main

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"tandem/client"
	"tandem/internal/base/async"
)

const (
	caFile = "a host's /var/lib/tandem/pki/ca.pem"

	// retryTime outlasts an election of etcd's leader and the restart of a daemon.
	retryTime  = 30 * time.Second
	retryPause = 500 * time.Millisecond
	silentTime = 5 * time.Second // after which a host counts as lost
)

// transport sends each request to a host that answers. Every attempt has the same idempotency key, so a
// request whose answer was lost is not carried out twice.
type transport struct {
	hosts []string // HOST:PORT
	token string
	https http.RoundTripper
	last  atomic.Int64 // index of the host that answered last
}

func (t *transport) configure(endpoints []string, token string, ca []byte) error {
	t.hosts = nil
	for _, text := range endpoints {
		u, err := url.Parse(text)
		if err != nil || u.Host == "" || strings.TrimSuffix(text, "/") != "https://"+u.Host {
			return fmt.Errorf("%.80q is not an endpoint: write https://HOST:PORT, with the port of 'tandem node --api'", text)
		}
		t.hosts = append(t.hosts, u.Host)
	}
	if len(t.hosts) == 0 {
		return errors.New("there are no endpoints: list each server as https://HOST:PORT, in endpoints or in TANDEM_ENDPOINTS")
	}
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if len(ca) > 0 {
		if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM(ca) {
			return errors.New("the CA is not a certificate in PEM: give the contents of " + caFile)
		}
	}
	t.token, t.https = token, &http.Transport{Proxy: http.ProxyFromEnvironment, DialContext: (&net.Dialer{Timeout: silentTime}).DialContext,
		TLSClientConfig: config, TLSHandshakeTimeout: silentTime, ForceAttemptHTTP2: true,
		HTTP2: &http.HTTP2Config{SendPingTimeout: silentTime, PingTimeout: silentTime}}
	return nil
}

// RoundTrip implements http.RoundTripper.
func (t *transport) RoundTrip(r *http.Request) (*http.Response, error) {
	if t.https == nil {
		return nil, errors.New("the provider's configuration is not known yet: first apply what it depends on, with -target")
	}
	key, first, end := rand.Text(), int(t.last.Load()), time.Now().Add(retryTime)
	for try := 1; ; try++ {
		host := (first + try - 1) % len(t.hosts)
		resp, err := t.attempt(r, t.hosts[host], key)
		switch askedAll := try >= len(t.hosts); {
		case err == nil:
			t.last.Store(int64(host))
			return resp, nil
		case askedAll && errors.As(err, new(*tls.CertificateVerificationError)):
			return nil, fmt.Errorf("%w; set ca_certificate or TANDEM_CA to %s, and use the address with which the host joined", err, caFile)
		case askedAll && time.Now().After(end):
			return nil, fmt.Errorf("%w; no endpoint could serve the request for %v", err, retryTime)
		}
		if !async.Sleep(r.Context(), retryPause) {
			return nil, err
		}
	}
}

// attempt asks one host. It returns an error if another attempt may succeed.
func (t *transport) attempt(r *http.Request, host, key string) (resp *http.Response, err error) {
	r = r.Clone(r.Context())
	r.URL.Scheme, r.URL.Host, r.Host = "https", host, host
	r.Header.Set("Authorization", "Bearer "+t.token)
	r.Header.Set(client.IdempotencyKey, key)
	if r.GetBody != nil {
		if r.Body, err = r.GetBody(); err != nil {
			return nil, err
		}
	}
	if resp, err = t.https.RoundTrip(r); err == nil && resp.StatusCode == http.StatusServiceUnavailable {
		err = errors.Join(client.Problem(resp), resp.Body.Close())
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", host, err)
	}
	return resp, nil
}

// SPDX-License-Identifier: Apache-2.0

package keyring

import (
	"bufio"
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"math/big"
	"net/http"

	"tandem/client"
)

const (
	// ServerName asks a server's port for joins to show the machine's key instead of its certificate.
	ServerName = "machine.tandem.internal"
	// Path is the prefix of the routes for which a machine's key is enough.
	Path = "/v1/machine/"

	maxAnswer = 64 << 20 // bytes; the answer to a peer query has about 65 for each VM that the cluster has ever had
)

// TLS returns the settings with which this machine shows its key. The certificate only carries that key, so nobody checks its dates.
func (k *Keyring) TLS() (*tls.Config, error) {
	key, template := k.private(), &x509.Certificate{SerialNumber: big.NewInt(1)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	return &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}, ClientAuth: tls.RequireAnyClientCert}, err
}

// KeyOf returns the key that the other end of a connection has proven to have, or "".
func KeyOf(s *tls.ConnectionState) string {
	if s == nil || len(s.PeerCertificates) == 0 {
		return ""
	}
	key, _ := s.PeerCertificates[0].PublicKey.(ed25519.PublicKey)
	return hex.EncodeToString(key)
}

// Post sends a request to a server, after checking that the machine at its address has its key. A refusal is a client.Failure.
func (k *Keyring) Post(ctx context.Context, to client.Machine, route string, in, out any) error {
	conf, err := k.TLS()
	if err != nil {
		return err
	}
	conf.ServerName, conf.InsecureSkipVerify = ServerName, true // the key is pinned instead
	conf.VerifyConnection = func(s tls.ConnectionState) error {
		if to.Key == "" || KeyOf(&s) != to.Key {
			return errors.New("another machine has the address of " + to.Name)
		}
		return nil
	}
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+to.Join+Path+route, bytes.NewReader(body))
	if err != nil {
		return err
	}
	plain, err := k.local.System.DialContext(ctx, "tcp", to.Join)
	if err != nil {
		return err
	}
	defer plain.Close()
	defer context.AfterFunc(ctx, func() { plain.Close() })()
	conn := tls.Client(plain, conf)
	req.Close = true
	if req.Write(conn) != nil {
		return errors.Join(errors.New(to.Name+" does not answer"), conn.Handshake())
	}
	resp, err := http.ReadResponse(bufio.NewReader(io.LimitReader(conn, maxAnswer)), req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return client.Problem(resp)
	}
	return json.NewDecoder(resp.Body).Decode(out)
}

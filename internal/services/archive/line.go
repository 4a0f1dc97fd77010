// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"net"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/minio/minio-go/v7"
	"golang.org/x/time/rate"

	"tandem/internal/base/proxy"
)

const (
	// NoProxy is the Proxy of a Place that is reached directly, whatever the environment says.
	NoProxy = "none"
	// stallTime is how long a connection may carry no byte.
	stallTime = 45 * time.Second
	// burst is how many bytes a limited line carries at once.
	burst = 16 << 10
)

// transport returns the line to an S3 server.
func (p Place) transport() (*http.Transport, error) {
	t, err := minio.DefaultTransport(true)
	if err != nil {
		return nil, err
	}
	t.MaxIdleConnsPerHost = manySmall
	if p.CA != "" {
		roots, _ := x509.SystemCertPool() // a host may have none
		if t.TLSClientConfig.RootCAs = cmp.Or(roots, x509.NewCertPool()); !t.TLSClientConfig.RootCAs.AppendCertsFromPEM([]byte(p.CA)) {
			return nil, errors.New("the CA has no certificate: give one in PEM")
		}
	}
	dial, up, down := t.DialContext, newPace(p.UploadRate), newPace(p.DownloadRate)
	t.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return pacedConn{conn, up, down}, nil
	}
	t.Proxy, err = parseProxy(p.Proxy)
	return t, err
}

func parseProxy(text string) (func(*http.Request) (*url.URL, error), error) {
	switch u, err := url.Parse(text); {
	case text == "":
		return proxy.FromEnvironment, nil
	case text == NoProxy:
		return nil, nil
	case err != nil || u.Hostname() == "" || !slices.Contains([]string{"http", "https", "socks5", "socks5h"}, u.Scheme):
		return nil, errors.New("the proxy is not valid: give http://[USER:PASSWORD@]HOST:PORT, the same with https or socks5, or none")
	default:
		return http.ProxyURL(u), nil
	}
}

// pace limits a rate of bytes. The zero value has no limit.
type pace struct{ limiter *rate.Limiter }

func newPace(perSecond uint64) pace {
	if perSecond == 0 {
		return pace{}
	}
	return pace{rate.NewLimiter(rate.Limit(perSecond), max(burst, int(min(perSecond/20, packSize))))}
}

// wait takes its share in bursts, so that a segment of the log does not queue behind a whole pack.
func (p pace) wait(ctx context.Context, bytes int) (err error) {
	for ; p.limiter != nil && bytes > 0 && err == nil; bytes -= burst {
		err = p.limiter.WaitN(ctx, min(bytes, burst))
	}
	return err
}

// pacedConn keeps to the rates of its line, and fails when it stalls.
type pacedConn struct {
	net.Conn
	up, down pace
}

func (c pacedConn) Read(b []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(stallTime)) // the read fails too
	n, err := c.Conn.Read(b[:min(len(b), 4*burst)])
	return n, cmp.Or(err, c.down.wait(context.Background(), n))
}

func (c pacedConn) Write(b []byte) (int, error) {
	if err := cmp.Or(c.up.wait(context.Background(), len(b)), c.SetDeadline(time.Now().Add(stallTime))); err != nil {
		return 0, err
	}
	return c.Conn.Write(b)
}

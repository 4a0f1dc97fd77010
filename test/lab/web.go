// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"context"
	"crypto/tls"
	"net"

	"github.com/jackc/pgx/v5"

	"tandem/internal/cli/stage"
)

// WebGuest has psql, and an nginx that passes each connection on to the VM db in plain text. Those from outside use TLS.
var WebGuest = stage.Recipe{Name: "nginx-psql", Packages: []string{"nginx-light", "libnginx-mod-stream", "openssl", "postgresql-client"}, Size: 1 << 30, Prepare: `
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=web -keyout /root/key.pem -out /root/cert.pem
cat >/root/pass.conf <<.
load_module /usr/lib/nginx/modules/ngx_stream_module.so;
pid /run/pass.pid;
events {}
stream { server { listen 443 ssl; listen 127.0.0.1:5432; ssl_certificate /root/cert.pem; ssl_certificate_key /root/key.pem;
	proxy_pass db.internal:5432; proxy_timeout 1h; } }
.`}

// StartWeb is the command that starts the nginx of a WebGuest.
const StartWeb = "until getent hosts db.internal; do sleep 1; done && nginx -c /root/pass.conf"

// ConnectThroughWeb opens a session of PostgreSQL inside a TLS connection to a WebGuest.
func (l *Lab) ConnectThroughWeb(address string) (conn *pgx.Conn) {
	cfg := Must(pgx.ParseConfig("postgres://postgres:tandem@" + address + ":443/postgres?sslmode=disable"))
	cfg.DialFunc = func(_ context.Context, _, address string) (net.Conn, error) {
		plain, err := l.DialFrom(World, address)
		if err != nil {
			return nil, err
		}
		return tls.Client(plain, &tls.Config{InsecureSkipVerify: true}), nil //nolint:gosec // the guest has made its own certificate
	}
	l.Until("PostgreSQL answers through nginx", BootTime, func() bool { conn, _ = pgx.ConnectConfig(l.T.Context(), cfg); return conn != nil })
	return conn
}

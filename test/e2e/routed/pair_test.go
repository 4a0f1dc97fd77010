// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package routed

import (
	"bytes"
	"context"
	"os"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/test/lab"
)

// secretWord is in each statement that nginx sends to PostgreSQL, and in nothing that the client sends or gets in plain text.
const secretWord = "ledger"

// nginx in a public guest and PostgreSQL in a private one keep their connections, and those of the client, through a power cut of
// each server. The router never sees a statement, and its capture would show one.
func TestWebAndDatabase(t *testing.T) {
	tier.Trial(t)
	t.Run("behind BIRD", func(t *testing.T) {
		l := lab.NewSubnets(t)
		bgp := startBGP(l)
		survivePowerCuts(l, func() {}, bgp.startOn)
	})
	t.Run("at a provider", func(t *testing.T) {
		p := newProvider(t)
		survivePowerCuts(p.Lab, func() { p.setAgent("web", failover4, password) }, func(string) {})
	})
}

func survivePowerCuts(l *lab.Lab, leadNetwork func(), booted func(server string)) {
	t := l.T
	captured := captureAtRouter(l)
	l.Network = "route:private"
	l.Create("db", lab.Prepared(t, lab.PostgresGuest), "--disk", "replicated", "--memory", "512M", "--host", "a", "--service-port", "5432", "--allow", "tcp:5432,from=web")
	l.Network = "route:" + failover4
	l.Create("web", lab.Prepared(t, lab.WebGuest), "--disk", "replicated", "--host", "b", "--allow", "tcp:443")
	leadNetwork()
	l.Until("PostgreSQL answers", lab.BootTime, func() bool { return l.VM(lab.Witness, "db").GuestAnswers.Verdict == client.Yes })
	l.Protected("web")
	l.Console("a", "web").Succeeds(lab.StartWeb)

	sessions := make([]*pgx.Conn, 4)
	for i := range sessions {
		sessions[i] = l.ConnectThroughWeb(failover4)
	}
	rows := 0
	commit := func(when string) {
		for _, conn := range sessions {
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
			var count int
			err := conn.QueryRow(ctx, "WITH added AS (INSERT INTO ledger VALUES (0, 0, '')) SELECT count(*) FROM ledger").Scan(&count)
			if cancel(); err != nil || count != rows {
				l.Fatalf("%s, a session finds %d of %d rows: %v", when, count, rows, err)
			}
			rows++
		}
	}
	commit("at first")
	for _, server := range []string{"a", "b", "a"} {
		l.Protected("db")
		l.Protected("web")
		began := time.Now()
		l.CutPower(server)
		commit("after the power cut of " + server)
		lab.Report(t, "%s: after the power cut of %s, all sessions had committed within %s.", t.Name(), server, lab.Spell(time.Since(began)))
		l.ClearAway(server)
		l.AwaitDown(server)
		l.PowerOn(server)
		booted(server)
	}
	if bytes.Contains(captured(), []byte(secretWord)) {
		t.Error("the router has seen a statement")
	}
	conn := lab.Must(l.DialFrom(lab.World, failover4+":443"))
	lab.Must(conn.Write([]byte(secretWord)))
	l.Until("the capture shows plain text", time.Minute, func() bool { return bytes.Contains(captured(), []byte(secretWord)) })
	conn.Close()
}

// captureAtRouter records all packets of the world. The result returns them.
func captureAtRouter(l *lab.Lab) (captured func() []byte) {
	file := l.Path("router.pcap")
	capture := l.InWorld("tcpdump", "-Z", "root", "-i", "any", "-B", "65536", "-U", "-w", file)
	l.Must(capture.Start())
	l.T.Cleanup(func() { _ = capture.Process.Kill(); _ = capture.Wait() }) // it ends with that signal
	l.Until("the capture begins", time.Minute, func() bool { _, err := os.Stat(file); return err == nil })
	return func() []byte { return lab.FileContent(l.T, file) }
}

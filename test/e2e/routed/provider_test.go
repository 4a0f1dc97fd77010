// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package routed

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/internal/cluster/condition"
	"tandem/test/lab"
)

const (
	failover4 = "10.98.0.50"
	failover6 = "fd98::50"
	password  = "correct horse $4711"
	unplugged = "does not take the routed address"
)

// agent asks the mock provider. Like aws-vpc-move-ip, it then gives the address to its own server.
const agent = `#!/bin/bash
exec 3<>/dev/tcp/` + lab.WorldAddress + `/$OCF_RESKEY_port
printf '%s %s %s "%s"\n' "$1" "$TANDEM_ADDRESS" "$OCF_RESKEY_target" "$OCF_RESKEY_password" >&3
read -r answer <&3
[ "$answer" = done ] || { echo "ocf-exit-reason:$answer, with the password $OCF_RESKEY_password" >&2; exit 1; }
[ "$1" != start ] || ip address replace "$TANDEM_ADDRESS" dev eth0
`

// provider sends each address to one server, and accepts it as a source only from there.
type provider struct {
	*lab.Lab
	port string

	mu       sync.Mutex
	owners   map[string]string // by address
	delay    time.Duration     // of a move
	failures map[string]int    // by address: how many more calls fail
	held     map[string]chan struct{}
	calls    map[string]int // by server, of those that do not fail
}

func newProvider(t *testing.T) *provider {
	p := &provider{Lab: lab.NewSubnets(t), owners: map[string]string{}, held: map[string]chan struct{}{}, calls: map[string]int{}}
	p.Must(os.Mkdir(p.Path("agents"), 0o755))
	p.Must(os.WriteFile(p.Path("agents", "mock"), []byte(agent), 0o755))
	p.NodeFlags = append(p.NodeFlags, "--address-agents", p.Path("agents"))
	for _, server := range []string{"a", "b"} {
		p.RestartDaemon(server)
	}
	p.Must(errors.Join(p.route(failover4, "a"), p.route(failover6, "a")))
	var listener net.Listener
	p.Must(p.Inside(lab.World, func() (err error) { listener, err = net.Listen("tcp", lab.WorldAddress+":0"); return err }))
	_, p.port, _ = net.SplitHostPort(listener.Addr().String())
	var serving sync.WaitGroup
	serving.Go(func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			serving.Go(func() { p.serve(t.Context(), conn) })
		}
	})
	t.Cleanup(func() { listener.Close(); serving.Wait() })
	return p
}

// serve carries a call out even if its agent has ended meanwhile.
func (p *provider) serve(ctx context.Context, conn net.Conn) {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	var action, address, server, given string
	_, err := fmt.Fscanf(conn, "%s %s %s %q\n", &action, &address, &server, &given)
	switch {
	case err != nil || given != password:
		fmt.Fprintln(conn, "the login is wrong")
	case action != "start":
		fmt.Fprintln(conn, "done")
	case !p.admit(ctx, address, server):
		fmt.Fprintln(conn, "the provider is busy")
	default:
		if err := p.route(address, server); err != nil {
			p.T.Error(err)
		}
		fmt.Fprintln(conn, "done")
	}
}

// admit waits until a call is to be applied, and reports false if it fails.
func (p *provider) admit(ctx context.Context, address, server string) bool {
	p.mu.Lock()
	fails, delay, held := p.failures[address] > 0, p.delay, p.held[server]
	if fails {
		p.failures[address]--
	} else {
		p.calls[server]++
	}
	p.mu.Unlock()
	if fails {
		return false
	}
	due := time.After(delay)
	if held != nil {
		due = nil
	}
	select {
	case <-ctx.Done():
	case <-held:
	case <-due:
	}
	return ctx.Err() == nil
}

func (p *provider) route(address, server string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.owners[address] = server
	family, via := "ip", p.SubnetAddress(server)
	if address == failover6 {
		family, via = "ip6", fmt.Sprintf("fd99:%d::2", 1+slices.Index(p.Members, server))
	}
	filter := p.InWorld("nft", "-f", "-")
	filter.Stdin = strings.NewReader(fmt.Sprintf("table %s sources\nflush table %[1]s sources\n"+
		"table %[1]s sources { chain in { type filter hook prerouting priority 0; iifname != %s %[1]s saddr %[3]s drop; }; }\n", family, p.RouterPort(server), address))
	return errors.Join(filter.Run(), p.InWorld("ip", "route", "replace", address, "via", via).Run())
}

func (p *provider) locked(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
}

// hold keeps back a server's calls from now on. They are applied when the result is called.
func (p *provider) hold(server string) (release func()) {
	gate := make(chan struct{})
	p.locked(func() { p.held[server], p.calls[server] = gate, 0 })
	return func() { p.locked(func() { delete(p.held, server); close(gate) }) }
}

func (p *provider) awaitCalls(server string, want int) {
	p.T.Helper()
	p.Until(server+" has called", 3*time.Minute, func() (called bool) { p.locked(func() { called = p.calls[server] >= want }); return called })
}

func (p *provider) setAgent(vm, address, secret string) {
	p.T.Helper()
	cmd := exec.Command(lab.Binary(p.T), "address", "set", vm, "mock", "port="+p.port, "a:target=a", "b:target=b", "--address", address, "--secrets-stdin", "--run", p.Path("a", "run"))
	cmd.Stdin = strings.NewReader("password=" + secret + "\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		p.Fatalf("tandem address set: %v: %s", err, out)
	}
}

// arrives waits until the provider and the cluster agree that all addresses of db are at a server.
func (p *provider) arrives(server string) {
	p.T.Helper()
	p.Until("the addresses arrive at "+server, 5*time.Minute, func() bool {
		list, err := client.NewClient(p.Path(lab.Witness, "run")).Addresses(p.T.Context())
		p.mu.Lock()
		defer p.mu.Unlock()
		return err == nil && !slices.ContainsFunc(list, func(i client.AddressInfo) bool {
			return i.Primary != server || i.Arrival != client.ArrivesHere || p.owners[i.Address.String()] != server
		})
	})
}

func (p *provider) connect() *clients {
	p.T.Helper()
	c := connect(p.Lab, failover4, failover6)
	p.setAgent("db", failover4, password)
	p.setAgent("db", failover6, password)
	return c
}

// Connections in both directions survive a move while the provider fails and then hesitates, and a power cut.
func TestProvider(t *testing.T) {
	t.Parallel()
	p := newProvider(t)
	c := p.connect()
	p.locked(func() { p.failures = map[string]int{failover4: 1, failover6: 1} })
	release := p.hold("b")
	c.move("b", failover4, failover6)
	p.awaitCalls("b", 2)
	release()
	p.arrives("b")
	c.goOn("after the provider has followed")
	p.Until("the agent's own addresses are gone", time.Minute, func() bool {
		own := c.output("b", "ip", "address")
		return !strings.Contains(own, failover4) && !strings.Contains(own, failover6)
	})

	p.Protected("db")
	p.PowerOff("b")
	c.goOn("after the power cut")
	p.arrives("a")
	c.end()
	if events := p.Ask("a", "events", "db"); !strings.Contains(events, "the provider is busy") || strings.Contains(events+p.Log("a-node")+p.Log("b-node"), password) {
		t.Errorf("the events lack the failure, or they or the logs have the password:\n%s", events)
	}
}

// A provider that takes 45 s costs a move nothing. Connections also survive a call that it applies after a later one, and a power cut.
func TestSlowProvider(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	p := newProvider(t)
	c := p.connect()
	p.locked(func() { p.delay = 45 * time.Second })
	c.writer.Gap()
	c.move("b")
	p.arrives("b")
	c.goOn("after the provider has followed")
	lab.Report(t, "during the move, the client waited %s", lab.Spell(c.writer.Gap()))

	p.locked(func() { p.delay = 0 })
	release := p.hold("a")
	c.move("a")
	p.awaitCalls("a", 2)
	c.move("b")
	p.locked(func() { p.calls["b"] = 0 })
	release()
	p.awaitCalls("b", 2)
	p.arrives("b")
	c.goOn("after the late calls")
	lab.Report(t, "with the late calls, the client waited %s", lab.Spell(c.writer.Gap()))

	p.locked(func() { p.delay = 45 * time.Second })
	p.Protected("db")
	p.Until("the witness has reached the guest", time.Minute, func() bool {
		out, _, _ := p.Try("a", "ft", "status", "db")
		return regexp.MustCompile(`witness \w+ ago`).MatchString(out)
	})
	p.PowerOff("b")
	p.Until("the status says that the guest is cut off", time.Minute, func() bool { return p.VM("a", "db").Conditions.Has(condition.CutOff) })
	p.arrives("a")
	c.goOn("after the power cut")
	lab.Report(t, "after the power cut, the client waited %s", lab.Spell(c.writer.Gap()))
	if report := p.Ask("a", "report", "db"); !strings.Contains(report, "down: cut-off") {
		t.Errorf("the report lacks the outage:\n%s", report)
	}
	c.end()
}

// The commands keep an address with its VM, show a broken agent, and wait for the provider before a server may be switched off.
func TestAddressCommands(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	p := newProvider(t)
	p.CreateRouted("db", failover4, "--host", "a")
	p.Refused("a", "address set db ocf:heartbeat:anything binfile=/bin/true", "not allowed")
	p.Refused("a", "address set db mock c:target=c", "not a server")
	p.Refused("a", "address set db mock --address 10.98.0.51", "wrong address")
	p.setAgent("db", failover4, "wrong")
	p.Refused("a", "address test db", "could not move")
	p.AwaitWarning("a", "address-immovable", true)
	p.setAgent("db", failover4, password)
	says(p.Lab, "address test db", "passed")
	says(p.Lab, "address list", "at the primary's server", "b:target=b", "password=(secret)")
	says(p.Lab, "list", failover4)
	says(p.Lab, "audit", "address set db", "agent=mock")

	says(p.Lab, "clone db copy --ft=false", unplugged)
	p.Refused("a", "set copy --network route:"+failover4, "the VM db has the address")
	p.Refused("a", "set copy --network route:"+p.SubnetAddress(lab.Witness), "the machine w")
	p.Batch("b", "addr add 10.97.0.2/32 dev eth0")
	p.Refused("a", "set copy --network route:10.97.0.2", "on b, 10.97.0.2 is an address of this server")
	p.Refused("a", "create other --network route:10.97.0.2 --image "+lab.Must(lab.SmallRedis()), "on b, 10.97.0.2 is an address of this server")
	p.Refused("a", "clone db other --network route:"+failover4, "the VM db has the address")
	p.Discard("a", "copy")
	p.Protected("db")
	says(p.Lab, "snapshot create db")
	says(p.Lab, "snapshot export db latest "+p.Path("db.snapshot"))
	says(p.Lab, "cluster backup "+p.Path("backup")+" --key-file "+p.Path("key"))
	says(p.Lab, "address delete db")
	says(p.Lab, "cluster recover --from "+p.Path("backup"), "tandem address set db")
	says(p.Lab, "cluster recover --from "+p.Path("backup")+" --key-file "+p.Path("key"))
	says(p.Lab, "address test db", "passed")

	release := p.hold("b")
	p.Ask("a", "cluster", "evacuate", "a", "--force", "--no-wait")
	p.awaitCalls("b", 1)
	p.Until("only the address is left on a", time.Minute, func() bool {
		return strings.Contains(p.Ask("a", "cluster", "evacuate", "a", "--force", "--no-wait"), "may still arrive through a")
	})
	p.Refused("a", "cluster prepare-reboot --move-timeout 1s", "leave it on")
	release()
	says(p.Lab, "cluster evacuate a --force --wait 3m")
	p.arrives("b")
	says(p.Lab, "cluster restore a")

	p.Discard("a", "db")
	says(p.Lab, "snapshot import "+p.Path("db.snapshot"), "route:"+failover4)
	says(p.Lab, "address list", "none")
	if out, err := p.InWorld(lab.Binary(t), "start", "db", "--wait-port", "6379", "--run", p.Path("a", "run")).CombinedOutput(); err != nil {
		p.Fatalf("tandem start --wait-port: %v: %s", err, out)
	}
}

// The past of a routed VM can be examined without its address, and a rewind in place or a restore keeps that.
func TestArchiveOfRoutedVM(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	l := lab.NewFilteredLAN(t)
	l.Must(os.Mkdir(l.Path("archive"), 0o700))
	l.AddArchive(l.Path("archive"))
	l.CreateRouted("db", lab.LANGuest, "--host", "a", "--archive", "offsite")
	l.Archived("a", "db", time.Now())
	db := l.DatabaseAt(lab.LANGuest + ":6379")
	lab.Must(db.Ask("SET then 1"))
	then := lab.InOwnSecond(func() {}).Until
	lab.Must(db.Ask("SET later 1"))
	l.Archived("a", "db", then.Add(time.Second))
	at := lab.TimeArgument(then)

	says(l, "archive open db --at "+at+" --port 6379 --command true")
	l.Refused("a", "rewind db --to "+at+" --as past --yes --network route:"+lab.LANGuest, "the VM db has the address")
	says(l, "rewind db --to "+at+" --as past", "without a network")
	if got := lab.Must(db.Ask("EXISTS then later")); got != ":2" {
		t.Errorf("beside its past, the VM has %s keys", got)
	}
	l.Discard("a", "past")
	says(l, "rewind db --to "+at+" --yes")
	l.Protected("db")
	if got := lab.Must(l.DatabaseAt(lab.LANGuest + ":6379").Ask("EXISTS then later")); got != ":1" {
		t.Errorf("after the rewind, the VM has %s keys", got)
	}

	l.Archived("a", "db", time.Now())
	l.Discard("a", "db")
	says(l, "rewind db --to latest --as db --yes") // the request that tandem archive restore makes
	l.Protected("db")
	if got := lab.Must(l.DatabaseAt(lab.LANGuest + ":6379").Ask("EXISTS then later")); got != ":1" {
		t.Errorf("after the restore, the VM has %s keys", got)
	}
}

// says checks that a command on a succeeds, says all of some things, and does not show the password.
func says(l *lab.Lab, command string, want ...string) {
	l.T.Helper()
	out, diag, code := l.Try("a", strings.Fields(command)...)
	if code != 0 || strings.Contains(out+diag, password) || slices.ContainsFunc(want, func(text string) bool { return !strings.Contains(out+diag, text) }) {
		l.Fatalf("tandem %s: exit %d, want %q and no password: %s%s", command, code, want, out, diag)
	}
	l.T.Logf("tandem %s\n%s%s", command, out, diag)
}

// After the loss of all machines, a VM comes back with the secret of its check, and with its agent and that one's password.
// The agent needs new parameters for the new server, although that has an old one's name.
func TestRestoreBringsAgent(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	p := newProvider(t)
	key := p.AddArchive(p.Path("vault"))
	p.CreateRouted("db", failover4, "--host", "a", "--archive", "offsite")
	p.setAgent("db", failover4, password)
	p.Must(client.NewClient(p.Path("a", "run")).SetSecret(t.Context(), "db", client.SecretRequest{Name: "word", Value: "hello"}))
	saved := time.Now()
	p.Ask("a", "set", "db", "--check", `tcp:6379,send=ECHO $SECRET\r\n,expect=hello,secret=word`)
	p.Until("a base with the check, and the cluster's backup", 3*time.Minute, func() bool {
		versions := lab.Must(filepath.Glob(p.Path("vault", "site", "*")))
		return p.VM("a", "db").Archive.Base.After(saved) && len(versions) > 0 && lab.Must(os.Stat(versions[0])).ModTime().After(saved)
	})

	p.PowerOff(lab.ThreeMachines...)
	p.Must(p.route(failover4, lab.Witness))
	p.Must(os.Remove(p.Drive("b")))
	p.Format("b")
	p.PowerOn("b")
	p.Ask("b", "cluster", "init", "--name", "b", "--address", p.SubnetAddress("b"))
	if _, said, code := p.Try("b", "archive", "restore", p.Path("vault"), "--all", "--start", "--key-file", key); code != 0 || !strings.Contains(said, "tandem address set db mock") {
		p.Fatalf("exit %d: %s", code, said)
	}
	if out, _, code := p.Try("b", "address", "test", "db"); code == 0 || !strings.Contains(out, "b:target=VALUE") {
		p.Fatalf("the test of the agent exits with %d: %s", code, out)
	}
	p.Ask("b", "address", "set", "db", "mock", "port="+p.port, "b:target=b")
	p.DatabaseAt(failover4 + ":6379")
	p.Until("the check passes", 3*time.Minute, func() bool {
		passes := func(o client.Observation) bool { return o.Test == client.TestCheck && o.Result == client.Passed }
		return slices.ContainsFunc(p.VM("b", "db").GuestAnswers.Evidence, passes)
	})
}

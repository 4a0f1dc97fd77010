// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package cluster

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v4"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/host/isolated"
	"tandem/test/lab"
)

const (
	checkPassword = "correct-horse-4711"
	webhook       = "http://127.0.0.1:9/hook-0815"
)

// Each party reaches exactly what the table in SECURITY.md says, and the table covers all sockets and routes of a server.
func TestReach(t *testing.T) {
	t.Parallel()
	l := lab.New(t, lab.ThreeMachines...)
	l.FormCluster(lab.ThreeMachines...)
	l.Must(errors.Join(os.WriteFile(l.Path("firmware"), idleFirmware, 0o644), os.Mkdir(l.Path("archive"), 0o700)))
	key := regexp.MustCompile(`TANDEM-KEY\S+`).Find(lab.Must(os.ReadFile(l.AddArchive(l.Path("archive")))))
	for vm, archive := range map[string]string{"own": "offsite", "other": "none"} {
		l.Ask("a", "create", vm, "--firmware", l.Path("firmware"), "--memory", "32M", "--disk", "replicated,size=1M", "--host", "a", "--archive", archive, "--start")
		l.Until(vm+" runs", lab.Patience, func() bool { v := l.VM("a", vm); return v.Primary != nil && v.Primary.State != "" })
	}
	daemon := client.NewClient(l.Path("a", "run"))
	l.Must(daemon.SetSecret(t.Context(), "own", client.SecretRequest{Name: "db", Value: checkPassword}))
	l.Ask("a", "notify", "add", "hook", "--webhook", webhook)

	table, rows := readReachTable(t), reachRows(l, string(key))
	if !slices.Equal(slices.Sorted(maps.Keys(table)), slices.Sorted(maps.Keys(rows))) {
		t.Fatalf("the table has the rows %q, and the test %q", slices.Sorted(maps.Keys(table)), slices.Sorted(maps.Keys(rows)))
	}
	checkSockets(l)
	check := func(column string, p party) {
		p.Lab = l
		for row, try := range rows {
			p.expected = table[row][column] == "yes"
			results := try(p)
			if len(results) == 0 || table[row][column] == "" {
				t.Errorf("%s, %s: nothing was tried, or the table has no such cell", column, row)
			}
			for what, reached := range results {
				if reached != p.expected {
					t.Errorf("%s, %s: the table says %q, but not so for %s", column, row, table[row][column], what)
				}
			}
			delete(table[row], column)
		}
	}
	check("VM's process", party{user: userOf(l.PID("a", "own")), keys: []string{l.Path("a", "run", "keys", "own", "etcd"), l.Path("a", "run", "vms", "own", "tls", "replica")}})
	check("Replay", party{user: replayUser(l, daemon), offline: true})
	check("Local user", party{user: stranger})
	for column, role := range map[string]client.Role{"View": client.View, "Operate": client.Operate, "Admin": client.Admin} {
		check(column, party{user: stranger, token: lab.Must(daemon.CreateToken(t.Context(), client.TokenRequest{Role: role})).Text})
	}
	witness := party{user: stranger, drive: l.Path("w", "state"), keys: []string{l.Path("w", "state", "pki", "node")}}
	check("Witness", witness)
	l.Ask("w", "archive", "history", "own") // a server answers that

	witness.drive, witness.keys = l.Path("drive"), []string{l.Path("drive", "pki", "node")}
	l.Crash("w")
	l.Run("cp", "-a", l.Path("w", "state"), witness.drive)
	l.AskUntilAccepted("a", "cluster", "certificates", "revoke", "w")
	l.AskUntilAccepted("a", "archive", "history", "own") // with the new key for secrets
	check("Old drive", witness)
	for row, cells := range table {
		if len(cells) > 0 {
			t.Errorf("%s: not checked for %v", row, cells)
		}
	}
}

// readReachTable returns the cells by row and column.
func readReachTable(t *testing.T) map[string]map[string]string {
	text := regexp.MustCompile(`(?s)\| What \|.*?\n\n`).Find(lab.Must(os.ReadFile("../../../docs/SECURITY.md")))
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	if len(lines) < 3 {
		t.Fatal("SECURITY.md lacks the table")
	}
	split := func(line string) []string { return strings.Split(strings.Trim(line, "| "), " | ") }
	table := map[string]map[string]string{}
	for _, line := range lines[2:] {
		cells := split(line)
		table[cells[0]] = map[string]string{}
		for i, column := range split(lines[0])[1:] {
			table[cells[0]][column] = cells[i+1]
		}
	}
	return table
}

func reachRows(l *lab.Lab, archiveKey string) map[string]func(party) results {
	state := func(name string) string { return l.Path("a", "state", name) }
	rows := map[string]func(party) results{
		"The daemon's socket":                                 func(p party) results { return p.opens(l.Path("a", "run", client.Socket)) },
		"`--metrics`":                                         func(p party) results { return p.asks("http://127.0.0.1:9090", "GET /metrics") },
		"Routes between daemons":                              func(p party) results { return p.asks("https://"+l.Address("a")+":7372", peerRoutes()...) },
		"etcd: that VM's claim and UEFI variables":            func(p party) results { return p.usesKeys("claims/own", "variables/own") },
		"etcd: another VM's":                                  func(p party) results { return p.usesKeys("claims/other", "variables/other", "claims/own2") },
		"etcd: all other records, and its members":            party.administersEtcd,
		"etcd's peer port":                                    func(p party) results { return p.asks("https://"+l.Address("a")+":7371", "GET /members") },
		"That VM's control socket, files and logging channel": func(p party) results { return p.entersVM("own") },
		"Another VM's":                                        func(p party) results { return p.entersVM("other") },
		"A server's keys": func(p party) results {
			return p.opens(state("pki/ca.key"), state("pki/node.key"), state("pki/secret-keys.json"))
		},
		"Stored secrets of checks and archives": func(p party) results {
			var private map[string]string
			l.Must(json.Unmarshal(lab.Must(os.ReadFile(state("pki/secret-keys.json"))), &private))
			return p.finds(append(slices.Collect(maps.Values(private)), checkPassword, archiveKey)...)
		},
		"Stored addresses and passwords of notifications": func(p party) results { return p.finds(webhook) },
	}
	for role, routes := range apiRoutes(l) {
		row := strings.Replace("API routes of `"+role+"`", "of `public`", "without a role", 1)
		rows[row] = func(p party) results { return p.asks("https://"+l.Address("a")+":7380", routes...) }
	}
	return rows
}

// apiRoutes returns the routes by role. A test of package node holds the document and the routes equal.
func apiRoutes(l *lab.Lab) map[string][]string {
	var document struct{ Paths map[string]map[string]any }
	l.Must(yaml.Unmarshal(api.Document(), &document))
	routes := map[string][]string{}
	for path, methods := range document.Paths {
		for method, route := range methods {
			if fields, isRoute := route.(map[string]any); isRoute {
				role := fmt.Sprint(fields["x-role"])
				routes[role] = append(routes[role], strings.ToUpper(method)+" "+path)
			}
		}
	}
	return routes
}

func peerRoutes() (routes []string) {
	source := lab.Must(os.ReadFile("../../../internal/cluster/node/peerapi.go"))
	for _, m := range regexp.MustCompile(`"([A-Z]+) (\S+)":`).FindAllStringSubmatch(string(source), -1) {
		routes = append(routes, m[1]+" /v1/peer/"+m[2])
	}
	return routes
}

// checkSockets fails if the server listens anywhere but where the rows try. The UDP ports, for probes and heartbeats, have the same numbers.
func checkSockets(l *lab.Lab) {
	known := []string{l.Path("a", "run", client.Socket), ":7370", ":7371", ":7372", ":7380", ":9090"}
	for _, vm := range []string{"own", "other"} {
		known = append(known, l.Path("a", "run", "vms", vm, "control.sock"), channelOf(l, vm))
	}
	for line := range strings.Lines(string(lab.Run(l.T, "ip", "netns", "exec", l.NS("a"), "ss", "-Hlntux"))) {
		if address := strings.Fields(line)[4]; !slices.ContainsFunc(known, func(end string) bool { return strings.HasSuffix(address, end) }) {
			l.T.Errorf("no row of the table covers the socket %s", line)
		}
	}
}

// replayUser returns the user of a real replay.
func replayUser(l *lab.Lab, daemon *client.Client) (found user) {
	l.Archived("a", "own", time.Time{})
	saved := l.VM("a", "own").Archive.Saved
	conn := lab.Must(daemon.SearchArchive(l.T.Context(), "own", client.Moment{Time: saved}))
	defer conn.Close()
	defer lab.Must(lab.Must(isolated.BeginSearch(conn)).Copy(saved)).End()
	for _, pid := range l.PIDs("a") {
		if command, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)); bytes.Contains(command, []byte("rewinder")) {
			found = cmp.Or(userOf(pid), found)
		}
	}
	if found.uid == 0 {
		l.Fatalf("no replay runs without root's rights")
	}
	return found
}

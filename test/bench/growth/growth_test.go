// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package growth

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v4"
)

// Work grows too fast if it takes tolerance times as much CPU time as its job explains, and the difference is more than noise.
const (
	tolerance = 2
	noise     = 2 * time.Millisecond
)

// cost is the CPU time of one call.
type cost struct{ daemon, command time.Duration }

// comparison has the two sites, and collects the findings.
type comparison struct {
	sites           [2]*site
	tooFast, missed []string
}

// BenchmarkGrowth times the idle daemon, the commands, and the routes that only read. The other routes are timed through their commands.
func BenchmarkGrowth(b *testing.B) {
	if os.Getenv("TANDEM") == "" {
		b.Fatal("TANDEM does not name the binary: see docs/internals/benchmarks.md")
	}
	c := comparison{sites: [2]*site{newSite(b, 1, 27390), newSite(b, 10, 27395)}}
	c.measure(b, "idle", command{job: flat}, func(*site) (time.Duration, error) { time.Sleep(time.Second); return 0, nil })
	c.measureRoutes(b)
	for _, cmd := range commands {
		c.measure(b, cmd.name, cmd, func(s *site) (time.Duration, error) {
			_, cpu, err := s.run("tandem " + cmd.name + " " + cmd.arguments)
			return cpu, err
		})
	}
	c.findMissedCommands(b, "")
	fmt.Printf("\nGrows faster than its job:\n%s\nNot measured: %s\n", strings.Join(c.tooFast, ""), strings.Join(c.missed, ", "))
}

// measure times some work on both sites, and compares the costs.
func (c *comparison) measure(b *testing.B, name string, cmd command, work func(*site) (time.Duration, error)) {
	var costs []cost
	for _, s := range c.sites {
		b.Run(fmt.Sprintf("%s/scale=%d", strings.ReplaceAll(name, "/", "."), s.scale), func(b *testing.B) {
			var sum cost
			for b.Loop() {
				b.StopTimer()
				s.prepare(b, cmd.before)
				start := s.daemonCPU(b)
				b.StartTimer()
				cpu, err := work(s)
				b.StopTimer()
				must(b, err)
				sum = cost{sum.daemon + s.daemonCPU(b) - start, sum.command + cpu}
				s.prepare(b, cmd.after)
				b.StartTimer()
			}
			each := cost{sum.daemon / time.Duration(b.N), sum.command / time.Duration(b.N)}
			b.ReportMetric(float64(each.daemon), "daemon-ns/op")
			b.ReportMetric(float64(each.command), "command-ns/op")
			costs = append(costs, each)
		})
	}
	if len(costs) == len(c.sites) { // -bench may have left one out, and -count may have added some
		c.compare(name+", in the daemon", cmd.job, costs[0].daemon, costs[1].daemon)
		c.compare(name+", in the command", cmd.job, costs[0].command, costs[1].command)
	}
}

func (s *site) prepare(b *testing.B, script string) {
	if script != "" {
		s.must(b, script)
	}
}

func (c *comparison) compare(what string, j job, usual, large time.Duration) {
	if float64(large) > tolerance*float64(j)*float64(usual) && large-usual > noise {
		c.tooFast = append(c.tooFast, fmt.Sprintf("  %s: from %v to %v, where its job grows by a factor of %v\n", what, usual.Round(time.Microsecond), large.Round(time.Microsecond), j))
	}
}

// measureRoutes takes the routes from the API's own description.
func (c *comparison) measureRoutes(b *testing.B) {
	var document struct{ Paths map[string]map[string]any }
	text, err := c.sites[0].get("/v1/openapi.yaml")
	must(b, err)
	must(b, yaml.Unmarshal(text, &document))
	examples := strings.NewReplacer("{snapshot}", "latest",
		"vms/{name}/archive", "vms/old/archive", "vms/{name}", "vms/db", "nodes/{name}", "nodes/a", "archives/{name}", "archives/nas")
	for _, route := range slices.Sorted(maps.Keys(document.Paths)) {
		if document.Paths[route]["get"] == nil {
			continue
		}
		get := func(s *site) (time.Duration, error) { _, err := s.get(examples.Replace(route)); return 0, err }
		if slices.Contains(endlessRoutes, route) {
			c.missed = append(c.missed, "GET "+route)
		} else if _, err := get(c.sites[0]); err != nil { // it needs parameters, or a real guest
			c.missed = append(c.missed, "GET "+route)
		} else if slices.Contains(linearRoutes, route) {
			c.measure(b, "GET "+route, command{job: linear}, get)
		} else {
			c.measure(b, "GET "+route, command{job: flat}, get)
		}
	}
}

// findMissedCommands takes the commands below a parent from the program's help, so that a new one can't go unnoticed.
func (c *comparison) findMissedCommands(b *testing.B, parent string) {
	found := false
	if strings.Contains(c.sites[0].must(b, "tandem "+parent+" --help"), "[command]") {
		for line := range strings.Lines(c.sites[0].must(b, "tandem __complete "+parent+" '' 2>/dev/null")) {
			if name, _, isCommand := strings.Cut(line, "\t"); isCommand && name != "help" {
				found = true
				c.findMissedCommands(b, strings.TrimSpace(parent+" "+name))
			}
		}
	}
	if !found && !slices.ContainsFunc(commands, func(cmd command) bool { return cmd.name == parent }) {
		c.missed = append(c.missed, parent)
	}
}

// SPDX-License-Identifier: Apache-2.0

package node

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"tandem/internal/base/tooltest"
	"tandem/internal/cluster/node/metrics"
)

// What is shipped to watch tandem with, and the documents, name metrics that the node
// exports.
func TestMetricNames(t *testing.T) {
	descs := make(chan *prometheus.Desc, 100)
	metrics.Collector{}.Describe(descs)
	close(descs)
	exported := map[string]bool{}
	for d := range descs {
		exported[regexp.MustCompile(`fqName: "(\w+)"`).FindStringSubmatch(d.String())[1]] = true
	}
	for _, file := range []string{"../../../packaging/monitoring/tandem.rules.yml", "../../../packaging/monitoring/tandem.test.yml", "../../../packaging/monitoring/tandem.grafana.json",
		"../../../docs/run/monitoring.md", "../../../docs/reference/metrics.md"} {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range regexp.MustCompile(`\btandem_\w+`).FindAllString(string(b), -1) {
			if !exported[name] {
				t.Errorf("%s has %s, which no node exports", file, name)
			}
		}
	}
}

// The alerts fire when they should, by Prometheus' own word, and only then.
func TestAlerts(t *testing.T) {
	promtool, err := exec.LookPath("promtool")
	if err != nil {
		tooltest.Missing(t, "promtool is not installed: make race unpacks it")
	}
	for _, args := range [][]string{{"check", "rules", "tandem.rules.yml"}, {"test", "rules", "tandem.test.yml"}} {
		cmd := exec.Command(promtool, args...)
		cmd.Dir = "../../../packaging/monitoring"
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"cmp"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"go.yaml.in/yaml/v4"

	"tandem/internal/base/pagetest"
)

const page = "../../../../docs/reference/metrics.md"

// The manual's lists of metrics are what the daemon exports.
func TestReferenceOfMetrics(t *testing.T) {
	descs := make(chan *prometheus.Desc, 1000)
	Collector{}.Describe(descs)
	close(descs)
	parts := regexp.MustCompile(`fqName: "(\w+)", help: ("(?:[^"\\]|\\.)*"), .*variableLabels: \{(.*)\}\}`) // a Desc shows them in no other way
	var ofCopies, ofCluster [][]string
	for d := range descs {
		m := parts.FindStringSubmatch(d.String())
		help, err := strconv.Unquote(m[2])
		if err != nil {
			t.Fatal(err)
		}
		if slices.ContainsFunc(metrics, func(c metric) bool { return c.desc == d }) || d == protectedDesc || d == backupsDesc || d == droppedDesc || d == mismatchDesc {
			ofCopies = append(ofCopies, []string{"`" + m[1] + "`", help})
		} else {
			ofCluster = append(ofCluster, []string{"`" + m[1] + "`", strings.ReplaceAll(m[3], ",", ", "), help})
		}
	}
	sorted := func(rows [][]string, headings ...string) string {
		slices.SortFunc(rows, slices.Compare)
		return pagetest.Table(append([][]string{headings}, rows...))
	}
	pagetest.Keep(t, page, "metrics of copies", sorted(ofCopies, "Metric", "Meaning"))
	pagetest.Keep(t, page, "metrics of the cluster", sorted(ofCluster, "Metric", "Labels", "Meaning"))
}

// The manual's list of alerts is what the packaged rules say.
func TestReferenceOfAlerts(t *testing.T) {
	var file struct {
		Groups []struct {
			Rules []struct {
				Alert, For          string
				Labels, Annotations map[string]string
			}
		}
	}
	text, err := os.ReadFile("../../../../packaging/monitoring/tandem.rules.yml")
	if err = cmp.Or(err, yaml.Unmarshal(text, &file)); err != nil {
		t.Fatal(err)
	}
	label := regexp.MustCompile(`\{\{ *\$(?:labels\.)?(\w+).*?\}\}`)
	rows := [][]string{{"Alert and its runbook", "Fires after", "Severity", "Summary"}}
	for _, r := range file.Groups[0].Rules {
		_, runbook, _ := strings.Cut(r.Annotations["runbook_url"], "/manual/")
		summary := label.ReplaceAllStringFunc(r.Annotations["summary"], func(s string) string { return strings.ToUpper(label.FindStringSubmatch(s)[1]) })
		rows = append(rows, []string{"[" + r.Alert + "](../" + strings.Replace(runbook, ".html", ".md", 1) + ")", cmp.Or(r.For, "at once"), r.Labels["severity"], summary})
	}
	pagetest.Keep(t, page, "alerts", pagetest.Table(rows))
}

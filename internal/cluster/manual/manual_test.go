// SPDX-License-Identifier: Apache-2.0

package manual

import (
	"bytes"
	"cmp"
	"os"
	"path"
	"regexp"
	"slices"
	"testing"

	"tandem/internal/cluster/condition"
)

var link = regexp.MustCompile(`<\w+ [^>]*?(?:href|src)="([^"#:]*)(?:#([^"]*))?"`)

// Each link of the site leads to a file and an anchor that it has, and so does the runbook of each condition and each alert.
func TestLinks(t *testing.T) {
	files, err := Site()
	if err != nil {
		t.Fatal(err)
	}
	check := func(from, file, anchor string) {
		content, exists := files[file]
		if !exists || anchor != "" && !bytes.Contains(content, []byte(` id="`+anchor+`"`)) {
			t.Errorf("%s has a link to %s#%s, which does not exist", from, file, anchor)
		}
	}
	links := 0
	for name, content := range files {
		if path.Ext(name) != ".html" {
			continue
		}
		for _, m := range link.FindAllStringSubmatch(string(content), -1) {
			check(name, path.Join(path.Dir(name), cmp.Or(m[1], path.Base(name))), m[2])
			links++
		}
	}
	if links < len(files) {
		t.Errorf("%d files have only %d links", len(files), links)
	}
	for _, m := range condition.Table {
		check("the dashboard", "reference/conditions.html", string(m.Kind))
	}
	rules, err := os.ReadFile("../../../packaging/monitoring/tandem.rules.yml")
	runbooks := regexp.MustCompile(`runbook_url: ".*/manual/(.*)#(.*)"`).FindAllStringSubmatch(string(rules), -1)
	if alerts := bytes.Count(rules, []byte("- alert:")); err != nil || alerts != len(runbooks) {
		t.Errorf("%d alerts have %d runbooks; %v", alerts, len(runbooks), err)
	}
	for _, m := range runbooks {
		check("an alert", m[1], m[2])
	}
}

// The search knows the text of tables and examples, and markup in a page stays text.
func TestRender(t *testing.T) {
	f, sections, err := render("guide/x.md", []byte("# A `page`\n\n<script>x</script>\n\n## It's so\n\n| a |\n|---|\n| b |\n\n    c <d>\n\n[e](../../Makefile)\n"))
	want := []section{{"guide/x.html#a-page", "A page", "A page", " "}, {"guide/x.html#its-so", "A page", "It's so", "a b c <d> e "}}
	if err != nil || !slices.Equal(sections, want) || regexp.MustCompile("<(script|d>|a )").MatchString(string(f.Body)) {
		t.Errorf("%q, %v:\n%s", sections, err, f.Body)
	}
}

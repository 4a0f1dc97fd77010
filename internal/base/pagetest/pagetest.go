// SPDX-License-Identifier: Apache-2.0

// Package pagetest keeps the parts of the manual that are made from the code up to date.
//
// Such a part stands between the lines "<!-- generated: NAME -->" and "<!-- end -->". Its test fails when the part is
// out of date, and "make reference" rewrites all of them.
package pagetest

import (
	"os"
	"strings"
	"testing"
)

// Updating reports whether the tests are to rewrite the pages, instead of comparing them.
func Updating() bool { return os.Getenv("TANDEM_UPDATE") != "" }

// Keep checks that the named part of a page is text.
func Keep(t testing.TB, path, name, text string) {
	t.Helper()
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	begin, end := "<!-- generated: "+name+" -->\n", "<!-- end -->\n"
	before, rest, _ := strings.Cut(string(page), begin)
	present, after, found := strings.Cut(rest, end)
	text = "\n" + strings.TrimSpace(text) + "\n\n"
	switch {
	case !found:
		t.Errorf("%s has no generated part named %s", path, name)
	case present == text:
	case !Updating():
		t.Errorf("the %s in %s are out of date: run make reference", name, path)
	default:
		if err := os.WriteFile(path, []byte(before+begin+text+end+after), 0o644); err != nil {
			t.Error(err)
		}
	}
}

// Table returns a table in Markdown. The first row has the headings.
func Table(rows [][]string) string {
	var text strings.Builder
	for i, row := range rows {
		for _, cell := range row {
			text.WriteString("| " + strings.ReplaceAll(cell, "|", `\|`) + " ")
		}
		text.WriteString("|\n")
		if i == 0 {
			text.WriteString(strings.Repeat("|---", len(row)) + "|\n")
		}
	}
	return text.String()
}

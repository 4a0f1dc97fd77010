// SPDX-License-Identifier: Apache-2.0

package tandem_test

import (
	"cmp"
	"go/ast"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	heading      = regexp.MustCompile(`(?m)^#+ (.*)`)
	notInAnchor  = regexp.MustCompile(`[^\pL\pN _-]`)
	anchoredLink = regexp.MustCompile(`\]\(([^)#:]*)#([^)]*)\)`)
	printedPage  = regexp.MustCompile(`\b(?:docs|guide)/[\w/-]+(?:\.md)?`)
)

// Each link to a section leads to a heading, also from the documents outside the manual.
func TestAnchors(t *testing.T) {
	docs := documents(t)
	for path, text := range docs {
		for _, m := range anchoredLink.FindAllStringSubmatch(text, -1) {
			page := docs[filepath.Join(filepath.Dir(path), cmp.Or(m[1], filepath.Base(path)))]
			if !slices.ContainsFunc(heading.FindAllStringSubmatch(page, -1), func(h []string) bool {
				return strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(h[1]), ""), " ", "-") == m[2]
			}) {
				t.Errorf("%s: there is no section %s#%s", path, m[1], m[2])
			}
		}
	}
}

// The pages that the program names in its help and its messages exist.
func TestPrintedPages(t *testing.T) {
	docs, found := documents(t), 0
	for name, p := range load(t) {
		for _, f := range p.files {
			for node := range ast.Preorder(f) {
				literal, ok := node.(*ast.BasicLit)
				if !ok || !within(name, "internal") {
					continue
				}
				for _, page := range printedPage.FindAllString(literal.Value, -1) {
					if found++; docs[page] == "" {
						t.Errorf("%s prints %s, which does not exist", name, page)
					}
				}
			}
		}
	}
	if found == 0 {
		t.Error("the program names no page")
	}
}

// SPDX-License-Identifier: Apache-2.0

package manual

import (
	"fmt"
	"path"
	"regexp"
	"strings"

	"github.com/yuin/goldmark/v2/ast"
	"github.com/yuin/goldmark/v2/text"
)

// section is what the search finds: a heading and the text below it.
type section struct {
	Link  string `json:"link"`
	Page  string `json:"page"`
	Title string `json:"title"`
	Text  string `json:"text"`
}

var notInAnchor = regexp.MustCompile(`[^\pL\pN _-]`)

// sectionsOf splits a page at its headings, and gives each the anchor that it has on GitHub.
func sectionsOf(doc ast.Node, source []byte, page string) (list []section) {
	used := map[string]int{}
	for block := doc.FirstChild(); block != nil; block = block.NextSibling() {
		words := plainText(block, source)
		if block.Kind() != ast.KindHeading {
			if len(list) > 0 {
				list[len(list)-1].Text += words + " "
			}
			continue
		}
		anchor := strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(words), ""), " ", "-")
		used[anchor]++
		if used[anchor] > 1 {
			anchor += fmt.Sprint("-", used[anchor]-1)
		}
		block.SetAttribute("id", text.NewMultiLineValue(anchor, text.IdentityDecoder))
		list = append(list, section{Link: page + "#" + anchor, Title: words})
		list[len(list)-1].Page = list[0].Title
	}
	return list
}

func plainText(n ast.Node, source []byte) string {
	var b strings.Builder
	_ = ast.Walk(n, func(n ast.Node, entering bool) (ast.WalkStatus, error) { // which never fails
		if !entering {
			if _, isBlock := n.(ast.BlockNode); isBlock {
				b.WriteByte(' ')
			}
			return ast.WalkContinue, nil
		}
		switch n := n.(type) {
		case *ast.Text:
			if b.WriteString(n.Value.Value(source)); n.SoftLineBreak() {
				b.WriteByte(' ')
			}
		case *ast.CodeSpan:
			b.WriteString(n.Value.Value(source))
		case *ast.CodeBlock:
			b.WriteString(n.Value.Str(source))
		}
		return ast.WalkContinue, nil
	})
	return strings.Join(strings.Fields(b.String()), " ")
}

// relink points the links of a page in a directory at the site's pages. A link to the source code becomes plain text.
func relink(n ast.Node, source []byte, dir string) {
	for child, next := n.FirstChild(), ast.Node(nil); child != nil; child = next {
		next = child.NextSibling()
		relink(child, source, dir)
	}
	link, is := n.(*ast.Link)
	if !is || strings.Contains(link.Destination.Value(source), "://") {
		return
	}
	switch file, anchor, _ := strings.Cut(link.Destination.Value(source), "#"); {
	case strings.HasPrefix(path.Join(dir, file), "../"):
		for n.HasChildren() {
			n.Parent().InsertBefore(n, n.FirstChild())
		}
		n.Parent().RemoveChild(n)
	case path.Ext(file) == ".md":
		link.Destination = text.NewSingleLineValue(strings.TrimSuffix(htmlName(file)+"#"+anchor, "#"), text.IdentityDecoder)
	}
}

// SPDX-License-Identifier: Apache-2.0

// Package manual makes a static site of the manual, with a search. The dashboard serves it, and tandem manual writes it to a directory.
package manual

import (
	"bytes"
	"embed"
	"encoding/json"
	"html/template"
	"io/fs"
	"path"
	"strings"

	"github.com/yuin/goldmark/v2/extension"
	"github.com/yuin/goldmark/v2/parser"
	"github.com/yuin/goldmark/v2/renderer/html"

	"tandem/docs"
)

//go:embed page.html manual.css search.js
var parts embed.FS

// frame is what page.html shows.
type frame struct {
	Title  string
	Top    string // the relative path from the page to the top directory
	Body   template.HTML
	Search bool
}

// Site returns the files of the site by their paths. All links in them are relative.
func Site() (map[string][]byte, error) {
	layout, err := template.ParseFS(parts, "page.html")
	if err != nil {
		return nil, err
	}
	files := map[string][]byte{}
	put := func(name string, f frame) error {
		var b bytes.Buffer
		f.Top = strings.Repeat("../", strings.Count(name, "/"))
		err := layout.Execute(&b, f)
		files[name] = b.Bytes()
		return err
	}
	var index []section
	err = fs.WalkDir(docs.Files, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		source, err := docs.Files.ReadFile(name)
		if err != nil || path.Ext(name) != ".md" {
			files[name] = source
			return err
		}
		f, sections, err := render(name, source)
		if err != nil {
			return err
		}
		index = append(index, sections...)
		return put(htmlName(name), f)
	})
	if err != nil {
		return nil, err
	}
	for _, name := range []string{"manual.css", "search.js"} {
		if files[name], err = parts.ReadFile(name); err != nil {
			return nil, err
		}
	}
	list, err := json.Marshal(index)
	if err != nil {
		return nil, err
	}
	files["sections.js"] = append([]byte("const sections = "), list...) // It is a script, because a page that is opened as a file can't fetch JSON.
	return files, put("search.html", frame{Title: "Search", Search: true})
}

// htmlName returns the site's name for a page of Markdown.
func htmlName(name string) string {
	if path.Base(name) == "README.md" {
		return path.Join(path.Dir(name), "index.html")
	}
	return strings.TrimSuffix(name, ".md") + ".html"
}

var (
	markdown = parser.New(parser.WithExtensions(extension.NewTableParser()))
	// renderer leaves out raw HTML, and writes no style attributes, which the dashboard's policy forbids.
	renderer = html.New(html.WithExtensions(extension.NewTableHTMLRenderer(extension.WithTableCellAlignMethod(extension.TableCellAlignAttribute))))
)

func render(name string, source []byte) (frame, []section, error) {
	doc := markdown.Parse(source)
	sections := sectionsOf(doc, source, htmlName(name))
	relink(doc, source, path.Dir(name))
	var body bytes.Buffer
	err := renderer.Render(&body, source, doc)
	f := frame{Title: name, Body: template.HTML(body.String())}
	if len(sections) > 0 {
		f.Title = sections[0].Title
	}
	return f, sections, err
}

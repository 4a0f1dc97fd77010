// SPDX-License-Identifier: Apache-2.0

// Package web is the dashboard: pages and scripts that any node serves beside the HTTP
// API, and that use nothing else. They are in the binary as they are in static, without a
// build step, and ask no other host.
//
//	main.js                              what is shown: log in, overview, a VM; keys
//	api.js  store.js                     requests; what is known, which the stream keeps true
//	overview.js  vm.js                   pages
//	actions.js  create.js                what can be done with VMs and hosts; a new VM
//	figures.js  plot.js                  what a VM uses, now and in the last weeks; lines
//	history.js                           failovers and moves on a line of time
//	disks.js  snapshots.js               drives; the VM as it was
//	hardware.js                          boot order, CD-ROM, network cards, crash policy
//	console.js  screen.js                a VM's console; the terminal that it prints on
//	display.js  scancodes.js             a VM's screen, keyboard and mouse
//	dom.js                               elements and numbers for people
//
// The daemon judges, and the page shows. After any change the page draws all of its view from the store, and put
// (dom.js) changes only the nodes that differ. What the stream does not carry is asked for with watch (store.js).
//
// Text of guests and of the API becomes text nodes only. The policy below forbids the
// rest: scripts and styles in pages, other hosts, frames, and making markup of strings.
//
// # Why does the dashboard have no framework and no build step?
//
// The browser runs exactly what is in internal/cluster/web/static. That keeps packages reproducible and avoids a second
// toolchain. Every browser has modules, dialog, EventSource and SVG, and a serial console needs only a small part of a
// terminal emulator. The tests drive Chromium through its DevTools protocol, in about a hundred lines.
package web

import (
	"crypto/sha256"
	"embed"
	"encoding/base64"
	"io/fs"
	"net/http"
	"path"
	"strings"
	"sync"

	"tandem/internal/cluster/manual"
)

//go:embed static
var files embed.FS

// policy is the Content-Security-Policy of all pages.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

// kinds are the types of our files, whatever the host's tables say.
var kinds = map[string]string{".html": "text/html; charset=utf-8", ".css": "text/css; charset=utf-8", ".js": "text/javascript; charset=utf-8", ".svg": "image/svg+xml", ".png": "image/png"}

// page is one file.
type page struct {
	kind, tag string
	body      []byte
}

func pageOf(name string, body []byte) page {
	sum := sha256.Sum256(body)
	return page{kinds[path.Ext(name)], `"` + base64.RawURLEncoding.EncodeToString(sum[:12]) + `"`, body}
}

// manualPages are made when somebody first asks for one.
var manualPages = sync.OnceValue(func() map[string]page {
	site, _ := manual.Site() // a test makes the same pages
	pages := map[string]page{"/manual/": pageOf("index.html", site["index.html"])}
	for name, body := range site {
		pages["/manual/"+name] = pageOf(name, body)
	}
	return pages
})

// Handler serves the dashboard and the manual. Its pages hold no secrets: who has not logged in sees
// them, too.
func Handler() http.Handler {
	pages := map[string]page{}
	fs.WalkDir(files, "static", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		b, err := files.ReadFile(name)
		pages[strings.TrimPrefix(name, "static")] = pageOf(name, b)
		return err
	})
	pages["/"] = pages["/index.html"]
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		head := w.Header()
		head.Set("Content-Security-Policy", policy)
		head.Set("X-Content-Type-Options", "nosniff")
		head.Set("Referrer-Policy", "no-referrer")
		head.Set("Cross-Origin-Opener-Policy", "same-origin")
		head.Set("Cross-Origin-Resource-Policy", "same-origin")
		p, ok := pages[r.URL.Path]
		if strings.HasPrefix(r.URL.Path, "/manual/") {
			p, ok = manualPages()[r.URL.Path]
		}
		switch {
		case !ok:
			http.NotFound(w, r)
			return
		case r.Method != http.MethodGet && r.Method != http.MethodHead:
			head.Set("Allow", "GET, HEAD")
			http.Error(w, "pages accept only GET and HEAD", http.StatusMethodNotAllowed)
			return
		}
		head.Set("Cache-Control", "no-cache") // asked for by its tag each time: a new daemon may have a new one
		head.Set("ETag", p.tag)
		if r.Header.Get("If-None-Match") == p.tag {
			w.WriteHeader(http.StatusNotModified)
			return
		}
		head.Set("Content-Type", p.kind)
		w.Write(p.body)
	})
}

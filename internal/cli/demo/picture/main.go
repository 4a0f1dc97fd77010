// SPDX-License-Identifier: Apache-2.0

// Command picture makes an animated SVG of what a program prints, line by line, as it came:
//
//	tandem demo | go run ./demo/picture '$ tandem demo' > docs/start/demo.svg
//
// It is the recording itself: all text, and when each line was read. It follows the
// reader's colours, light or dark, and stands still for who wants no motion.
package main

import (
	"bufio"
	"fmt"
	"html"
	"io"
	"log"
	"os"
	"regexp"
	"strings"
	"time"
	"unicode/utf8"
)

// line is one that was printed, and when, in seconds after the first.
type line struct {
	text string
	at   float64
}

const (
	width, height = 7.25, 17 // of a character and a line, in pixels
	margin        = 14
)

const style = `<style>
text { font: 12px ui-monospace, SFMono-Regular, Menlo, Consolas, "DejaVu Sans Mono", monospace; white-space: pre; fill: #1f2328; }
rect { fill: #f6f8fa; stroke: #d1d9e0; } .muted { fill: #59636e; } .bad { fill: #c11e25; font-weight: bold; } .good { fill: #1a7f37; font-weight: bold; }
@media (prefers-color-scheme: dark) {
  text { fill: #e6edf3; } rect { fill: #0d1117; stroke: #3d444d; } .muted { fill: #9198a1; } .bad { fill: #ff7b72; } .good { fill: #56d364; }
}
@media (prefers-reduced-motion: no-preference) { g text { animation: come .01s both; } @keyframes come { from { opacity: 0; } } }
</style>
`

// marks are what the eye should find.
var marks = []struct {
	words *regexp.Regexp
	class string
}{
	{regexp.MustCompile(`^\s*[0-9.]+s\b|^\s*\+\s*[0-9.]+ ms`), "muted"},
	{regexp.MustCompile(`KILL -9|the primary, process \d+`), "bad"},
	{regexp.MustCompile(`\b0 lost, 0 reconnects|protected:|this copy is now the primary`), "good"},
}

func main() {
	log.SetFlags(0)
	lines := []line{{text: strings.Join(os.Args[1:], " ")}}
	began := time.Now()
	home, _ := os.UserHomeDir()
	in := bufio.NewScanner(os.Stdin)
	for in.Scan() {
		lines = append(lines, line{strings.ReplaceAll(strings.TrimRight(in.Text(), " "), home+"/", "~/"), time.Since(began).Seconds()})
	}
	if err := in.Err(); err != nil {
		log.Fatal(err)
	}
	if err := draw(os.Stdout, lines); err != nil {
		log.Fatal(err)
	}
}

func draw(w io.Writer, lines []line) error {
	columns := 0
	for _, l := range lines {
		columns = max(columns, utf8.RuneCountInString(l.text))
	}
	x, y := int(float64(columns)*width)+2*margin, len(lines)*height+2*margin
	out := bufio.NewWriter(w)
	fmt.Fprintf(out, "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 %d %d\" width=\"%d\" height=\"%d\" role=\"img\">\n<title>%s</title>\n%s",
		x, y, x, y, html.EscapeString(lines[0].text), style)
	fmt.Fprintf(out, "<rect x=\".5\" y=\".5\" width=\"%d\" height=\"%d\" rx=\"8\"/>\n<g>\n", x-1, y-1)
	for i, l := range lines {
		if l.text != "" {
			fmt.Fprintf(out, "<text x=\"%d\" y=\"%d\" style=\"animation-delay:%.2fs\">%s</text>\n", margin, margin+i*height+12, l.at, marked(l.text))
		}
	}
	fmt.Fprint(out, "</g>\n</svg>\n")
	return out.Flush()
}

func marked(text string) string {
	text = html.EscapeString(text)
	for _, m := range marks {
		text = m.words.ReplaceAllString(text, `<tspan class="`+m.class+`">$0</tspan>`)
	}
	return text
}

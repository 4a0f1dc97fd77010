// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"

	"tandem/internal/base/textfile"
	"tandem/internal/base/unpack"
	"tandem/internal/image"
)

// cloud-init ignores user data that it can't read, and says so only in a log inside a guest that
// nobody may be able to log in to. So what is unambiguous is fixed here, and the rest is refused.

// CleanUserData returns user data as cloud-init needs it, and notes on what it has changed or
// finds suspicious. Data that is already clean comes back byte for byte.
func CleanUserData(file []byte) (data []byte, notes []string, err error) {
	if len(file) == 0 || unpack.Detect(file) == unpack.Gzip {
		return file, nil, nil
	}
	if len(file) > 4*maxUserData { // in any encoding
		return nil, nil, fmt.Errorf("it has %s: give at most %s", image.Bytes(int64(len(file))), image.Bytes(maxUserData))
	}
	text := textfile.UTF8(file)
	if len(text) != len(file) {
		notes = append(notes, "converted to UTF-8 without a byte order mark")
	}
	if hasWindowsLines(text) {
		text = textfile.UnixLines(text)
		notes = append(notes, "line endings converted from CRLF to LF")
	} else if at := bytes.Index(text, []byte("\r\n")); at >= 0 && bytes.HasPrefix(text, []byte("#!")) && utf8.Valid(text) {
		line, _ := textfile.Position(text, at)
		notes = append(notes, fmt.Sprintf("line %d ends with CRLF, and a shell treats the CR as part of the command", line))
	}
	data = bytes.TrimLeft(text, " \t\n")
	if len(data) < len(text) {
		notes = append(notes, "blank space before the first line removed")
	}
	first, _, _ := bytes.Cut(data, []byte("\n"))
	switch {
	case len(data) == 0:
		return nil, nil, errors.New("it is blank: its first line must be, for example, #cloud-config or #!/bin/sh")
	case !startsWith(data, userDataForms):
		return nil, nil, fmt.Errorf("it begins with %.40q, which cloud-init does not recognize: its first line must be, for example, #cloud-config or #!/bin/sh", first)
	case string(bytes.TrimSpace(first)) == "#cloud-config":
		if err := checkCloudConfig(text); err != nil {
			return nil, nil, err
		}
	}
	return data, notes, nil
}

// hasWindowsLines looks at the first line only: a script may carry binary data further down.
func hasWindowsLines(text []byte) bool {
	text = bytes.TrimLeft(text, " \t\n")
	end := bytes.IndexAny(text, "\r\n")
	return end >= 0 && text[end] == '\r'
}

var (
	yamlProblem = regexp.MustCompile(`^yaml: (?:line (\d+): )?(.*)`)
	// yamlTab finds a tab where YAML's structure has spaces: in the indentation, or after a dash or a key.
	yamlTab = regexp.MustCompile(`^[ -]*([\w.-]+: *)?\t`)
)

// checkCloudConfig refuses what cloud-init's YAML parser would.
func checkCloudConfig(text []byte) error {
	for at := 0; at < len(text); {
		r, n := utf8.DecodeRune(text[at:])
		if r == utf8.RuneError && n == 1 {
			line, _ := textfile.Position(text, at)
			return fmt.Errorf("line %d is not UTF-8: save the file as UTF-8", line)
		}
		at += n
	}
	var doc yaml.Node
	err := yaml.Unmarshal(text, &doc)
	if line := misplacedTab(text, &doc, err); line > 0 {
		return fmt.Errorf("line %d has a tab where YAML allows only spaces: replace it", line)
	}
	if err != nil {
		return fmt.Errorf("%s: correct the YAML, or cloud-init ignores all of it", strings.TrimPrefix(err.Error(), "yaml: "))
	}
	if len(doc.Content) > 0 && doc.Content[0].Kind != yaml.MappingNode && doc.Content[0].Tag != "!!null" {
		return fmt.Errorf("line %d: #cloud-config must be followed by keys and values, for example \"packages: [nginx]\"", doc.Content[0].Line)
	}
	return nil
}

// misplacedTab returns the line of a tab that is part of the document's structure, or 0.
// parseErr is what parsing text into doc has returned.
func misplacedTab(text []byte, doc *yaml.Node, parseErr error) int {
	lines := strings.Split(string(text), "\n")
	if parseErr != nil {
		m := yamlProblem.FindStringSubmatch(parseErr.Error())
		if m == nil || !strings.Contains(m[2], "tab") && !strings.Contains(m[2], "cannot start any token") {
			return 0
		}
		from, _ := strconv.Atoi(m[1]) // at the tab, or where the value before it begins
		from = min(max(from-1, 0), len(lines))
		if i := slices.IndexFunc(lines[from:], yamlTab.MatchString); i >= 0 && (i <= 1 || strings.Contains(m[2], "tab")) {
			return from + i + 1
		}
		return 0
	}
	// This parser takes a tab between a key and its value. cloud-init's does not.
	return tabAfterKey(lines, doc)
}

func tabAfterKey(lines []string, n *yaml.Node) int {
	for i, child := range n.Content {
		isKey := n.Kind == yaml.MappingNode && n.Style&yaml.FlowStyle == 0 && i%2 == 0
		if isKey && child.Line <= len(lines) && yamlTab.MatchString(lines[child.Line-1]) {
			return child.Line
		}
		if line := tabAfterKey(lines, child); line > 0 {
			return line
		}
	}
	return 0
}

// SPDX-License-Identifier: Apache-2.0

package textfile

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

// Secrets are not read with a parser for .env files or the shell, because those expand $ and \, which are ordinary characters in
// a password. No error quotes its input.

// Secret returns the one password in a file. The file may have empty lines and comments, and the password may be in quotes.
// A file's only line is the password even if it begins with #.
func Secret(file []byte) (string, error) {
	lines, err := linesOf(file)
	if err != nil {
		return "", err
	}
	if lines = slices.DeleteFunc(lines, isEmpty); len(lines) > 1 {
		lines = slices.DeleteFunc(lines, isComment)
	}
	if len(lines) != 1 {
		return "", fmt.Errorf("there are %d lines apart from comments: give the password on one line", len(lines))
	}
	return valueOf(lines[0])
}

var assignment = regexp.MustCompile(`^\s*(?:export\s+)?([\w.-]+)(?:=|\s+=\s*)(.*)$`)

// Assignments returns the lines NAME=VALUE of a file. Comments and quotes are as for Secret.
func Assignments(file []byte) (map[string]string, error) {
	lines, err := linesOf(file)
	if err != nil {
		return nil, err
	}
	values := map[string]string{}
	for at, line := range lines {
		if isEmpty(line) || isComment(line) {
			continue
		}
		m := assignment.FindStringSubmatch(line)
		if m == nil || strings.Trim(m[2], "=") == "" { // a bare secret in Base64 ends with =
			return nil, fmt.Errorf("line %d is not a secret with a name: write it like password=VALUE", at+1)
		}
		if _, twice := values[m[1]]; twice {
			return nil, fmt.Errorf("line %d repeats the name of an earlier line: remove one of them", at+1)
		}
		if values[m[1]], err = valueOf(m[2]); err != nil {
			return nil, fmt.Errorf("line %d: %w", at+1, err)
		}
	}
	return values, nil
}

func linesOf(file []byte) ([]string, error) {
	text := Text(file)
	if !utf8.Valid(text) || slices.Contains(text, 0) {
		return nil, errors.New("this is not text: save it as UTF-8")
	}
	return strings.Split(string(text), "\n"), nil
}

func isEmpty(line string) bool   { return strings.TrimSpace(line) == "" }
func isComment(line string) bool { return strings.HasPrefix(strings.TrimSpace(line), "#") }

var (
	quoted    = regexp.MustCompile(`^\s*(?:"(.*?)"|'(.*?)')(?:\s*|\s+#.*)$`)
	ambiguous = regexp.MustCompile(`^\s|\s$|\s#`)
)

// valueOf takes the quotes off a value. What is between them is taken as it is.
func valueOf(text string) (string, error) {
	if m := quoted.FindStringSubmatch(text); m != nil {
		if m[1]+m[2] == "" {
			return "", errors.New("the value is empty: write it between the quotes")
		}
		return m[1] + m[2], nil
	}
	if ambiguous.MatchString(text) {
		return "", errors.New("it is unclear whether a # or a space at one end belongs to the value: put the value in quotes")
	}
	return text, nil
}

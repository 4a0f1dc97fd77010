// SPDX-License-Identifier: Apache-2.0

package textfile

import (
	"maps"
	"strings"
	"testing"
)

// A password is read as it was meant, and refused where that is unclear.
func TestSecret(t *testing.T) {
	for file, want := range map[string]string{
		"word\r\n": "word", "# for mail\n\nword\n": "word", "#word\n": "#word", `"a word" # new`: "a word", `'"word"'`: `"word"`, `a#b$c\d"`: `a#b$c\d"`,
		"word # new": "", "word \n": "", "one\ntwo\n": "", "": "", `""`: "", "caf\xe9": "",
	} {
		if got, err := Secret([]byte(file)); got != want || (err != nil) != (want == "") {
			t.Errorf("%q gives %q, %v", file, got, err)
		}
	}
}

// Named secrets may be written as in a shell's file. An error names the line, and nothing in it.
func TestAssignments(t *testing.T) {
	got, err := Assignments([]byte("# token=old\nexport token=\"a b\" # new\nuser = 'me'\nkey=high \"tide\", $1 = x\n"))
	if want := map[string]string{"token": "a b", "user": "me", "key": `high "tide", $1 = x`}; err != nil || !maps.Equal(got, want) {
		t.Errorf("got %q, %v", got, err)
	}
	for _, line := range []string{"hunter2", "hunter2==", "key=hunter2 # new", "a=hunter2"} {
		if _, err := Assignments([]byte("a=1\n" + line)); err == nil || !strings.Contains(err.Error(), "line 2") || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: %v", line, err)
		}
	}
}

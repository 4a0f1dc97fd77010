// SPDX-License-Identifier: Apache-2.0

package compose

import (
	"archive/tar"
	"cmp"
	"errors"
	"io"
	"os"
	"strings"
	"testing"

	"tandem/internal/image/origin"
)

// From this host and over ssh, files are refused if one changes after its turn or before it, unless that file is left out.
func TestCopyIsOfOneMoment(t *testing.T) {
	for _, machine := range []string{"", "ssh://localhost"} {
		for name, change := range map[string]func() error{
			"written": func() error { return os.WriteFile("data/a", []byte("2\n"), 0o666) },
			"removed": func() error { return os.Remove("data/a") },
			"added":   func() error { return os.WriteFile("data/0", nil, 0o666) },
			"skipped": func() error { return os.WriteFile("data/log", nil, 0o666) },
		} {
			home, _ := oldHost(t, "\n-- data/a --\n1\n-- data/b --\n1\n")
			from, path, err := origin.Open(t.Context(), machine+home+"/data")
			ok(t, err)
			seen := 0
			err = from.Walk(t.Context(), origin.Selection{Paths: []string{path}, Except: []string{path + "/log"}}, func(*tar.Header, io.Reader) error {
				if seen++; seen == 3 {
					return change()
				}
				return nil
			})
			from.Close()
			if name == "skipped" && err != nil || name != "skipped" && !errors.Is(err, origin.ErrChanged) {
				t.Errorf("from %q, %s: %v", machine, name, err)
			}
		}
	}
}

// Data whose owners Docker has shifted is refused before anything is stopped, and the rest of the stack moves without it.
func TestRootlessDocker(t *testing.T) {
	for _, option := range []string{"name=rootless", "name=userns"} {
		home, _ := oldHost(t, runningStack+"-- info --\nname=seccomp "+option+"\n")
		o := Options{File: home + "/shop", WithData: true, Confirm: agree}
		if _, err := buildGuest(t.Context(), t, o); !strings.Contains(cmp.Or(err, io.EOF).Error(), "--leave-out db-wal --leave-out orders") {
			t.Errorf("%s: %v", option, err)
		}
		wantLog(t, "")
		o.LeaveOut = []string{"orders", "db-wal", "~/my 'media'"}
		_, err := buildGuest(t.Context(), t, o)
		ok(t, err)
	}
}

// SPDX-License-Identifier: Apache-2.0

package compose

import (
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"tandem/internal/base/sandbox"
	"tandem/internal/image"
	"tandem/internal/image/debian"
	"tandem/internal/image/origin"
)

func TestMain(m *testing.M) {
	sandbox.Init(nil)
	sandbox.Inside() // a trial's verdict depends on the machine's speed, unless its work has no end
	os.Exit(m.Run())
}

func lines(count int, line func(i int) string) (text string) {
	for i := range count {
		text += line(i) + "\n"
	}
	return text
}

// Small files that would take years or terabytes are refused.
func TestSmallProjectsCauseLittleWork(t *testing.T) {
	const start = "-- compose.yaml --\nservices:\n  web:\n    image: web\n"
	doubling := "A0=xxxxxxxxxx\n" + lines(50, func(i int) string { return fmt.Sprintf("A%d=${A%d}${A%[2]d}", i+1, i) })
	dense := lines(60, func(i int) string {
		return fmt.Sprintf("  s%d: {image: web, depends_on: [%s]}", i, strings.TrimSpace(lines(i, func(j int) string { return fmt.Sprintf("s%d,", j) })))
	})
	for name, c := range map[string]struct{ files, want string }{
		"dependencies": {start + strings.ReplaceAll(dense, ",\n", ", "), "chains of services"},
		"services":     {start + lines(maxServices, func(i int) string { return fmt.Sprintf("  s%d: {image: web}", i) }), "501 services"},
		"documents":    {start + "-- .env --\nCOMPOSE_FILE=compose.yaml" + strings.Repeat(":compose.yaml", maxDocuments), "33 Compose files"},
		".env":         {start + "-- .env --\n" + doubling, errVariables.Error()},
		"long line":    {start + "-- .env --\nA=" + strings.Repeat("${B:-x}", 100_000), errVariables.Error()},
		"env_file":     {start + "    env_file: values\n-- values --\n" + doubling, errVariables.Error()},
		"repeated":     {start + "    label_file: [" + lines(50, func(i int) string { return fmt.Sprintf("      ./%svalues,", strings.Repeat("/", i)) }) + "      ]\n-- values --\nA=x$A$A", errVariables.Error()},
		"include":      {start + "include: [{path: other.yaml, env_file: values}]\n-- other.yaml --\nservices: {}\n-- values --\n" + doubling, sandbox.ErrTooMuch.Error()},
	} {
		t.Run(name, func(t *testing.T) {
			if oldHost(t, c.files); c.want == sandbox.ErrTooMuch.Error() {
				sandbox.Init(nil)
				defer sandbox.Inside()
			}
			from, path, err := origin.Open(t.Context(), ".")
			ok(t, err)
			defer from.Close()
			_, err = read(t.Context(), Options{File: "."}, from, path, debian.Options{Progress: image.NewProgress(io.Discard)})
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want %q", err, c.want)
			}
		})
	}
}

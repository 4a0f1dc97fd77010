// SPDX-License-Identifier: Apache-2.0

package compose

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/template"
	"github.com/sirupsen/logrus"

	"tandem/internal/base/sandbox"
)

// A few kilobytes can keep compose-go busy for years, or take all memory, and it has no limits of its own. This file counts the
// work that can be counted, and has a child process try the rest first.

// Limits of a project.
const (
	maxDocuments = 32
	maxServices  = 500
	maxChains    = 250_000  // of dependencies; Compose follows each one when it looks for cycles, also in the guest
	maxExpansion = 32 << 20 // bytes that are read or written for the files of variables
	fileCost     = 4 << 10  // bytes that count for opening such a file
)

var errVariables = fmt.Errorf("the project's files of variables expand to more than %d MiB, as when variables repeat each other", maxExpansion>>20)

// effort is the work that one project has caused.
type effort struct {
	expanded int // bytes, towards maxExpansion
	parsing  sandbox.Spent
}

var (
	tryDocument = sandbox.DefineTrial("compose-file", func(raw []byte) {
		if d := new(document); d.parse(raw) == nil {
			template.ExtractVariables(d.values, nil)
		}
	})
	tryLoading = sandbox.DefineTrial("compose-project", func(l loading) {
		logrus.SetOutput(io.Discard)
		for i, f := range l.Details.ConfigFiles {
			l.Details.ConfigFiles[i].Content = append([]byte{}, f.Content...) // an empty file arrives as nil
		}
		model, err := loader.LoadModelWithContext(context.Background(), l.Details, l.options)
		if err == nil && checkServices(peek(model, "services")) == nil {
			_, _ = loader.LoadWithContext(context.Background(), l.Details, l.options) // the parent reports the errors
		}
	})
)

// spend counts some bytes, and reports whether they are within the limit.
func (e *effort) spend(bytes int) bool {
	e.expanded += bytes
	return e.expanded <= maxExpansion
}

// variables reads a file in the format of .env. A variable that lookup knows comes before the file's own.
func (e *effort) variables(text string, lookup dotenv.LookupFn) (map[string]string, error) {
	cost := fileCost
	for line := range strings.Lines(text) {
		cost += len(line) * (1 + 2*strings.Count(line, "${")) // the library searches the rest of the line again for each of them
	}
	if !e.spend(cost) {
		return nil, errVariables
	}
	values := map[string]string{}
	err := dotenv.ParseWithFormat(strings.NewReader(text), "", values, func(name string) (string, bool) {
		value, known := lookup(name)
		if !known {
			value, known = values[name]
		}
		if !e.spend(len(value)) {
			return "", true
		}
		return value, known
	}, "")
	if !e.spend(0) {
		return nil, errVariables
	}
	return values, errors.Unwrap(err) // the caller names the file
}

// checkServices refuses a project with too many services or chains of dependencies.
func checkServices(services object) error {
	if len(services) > maxServices {
		return fmt.Errorf("the project has %d services, and the limit is %d", len(services), maxServices)
	}
	counts := map[string]int{}
	var chainsFrom func(name string) int
	chainsFrom = func(name string) int {
		if _, seen := counts[name]; !seen {
			counts[name] = 0 // for a cycle, which Compose reports
			count := 1
			for _, other := range sorted(peek(services, name, "depends_on")) {
				count = min(count+chainsFrom(other), maxChains+1)
			}
			counts[name] = count
		}
		return counts[name]
	}
	total := 0
	for _, name := range sorted(services) {
		if total += chainsFrom(name); total > maxChains {
			return fmt.Errorf("depends_on forms more than %d chains of services, and Compose would follow each one; it is enough to name direct dependencies", maxChains)
		}
	}
	return nil
}

// SPDX-License-Identifier: Apache-2.0

package results

import (
	"strings"
	"testing"
)

// The processor is named once, and a row's spaces and slashes do not split its name.
func TestFormat(t *testing.T) {
	var b strings.Builder
	w := New(&b, "everyday")
	w.Add("ls -l /etc, twice", "tandem", Figures{Seconds: 0.25, "req/s": 4})
	w.Add("/bin/true", "native", Figures{Seconds: 0.001})
	const want = `BenchmarkEveryday/row=ls_-l_etc_twice/engine=tandem 1 4 req/s 0.25 sec/op
BenchmarkEveryday/row=bin_true/engine=native 1 0.001 sec/op
`
	if cpu, rest, _ := strings.Cut(b.String(), "\n"); !strings.HasPrefix(cpu, "cpu: ") || rest != want {
		t.Errorf("got\n%swant the processor, and then\n%s", &b, want)
	}
}

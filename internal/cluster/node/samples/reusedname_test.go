// SPDX-License-Identifier: Apache-2.0

package samples

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/cluster/registry"
)

// A VM gets none of the console log, history, samples or copies of a deleted VM of its name, and keeps its own.
func TestReusedName(t *testing.T) {
	made := time.Now().Add(-time.Hour)
	v := registry.VM{Name: "web", Made: made}
	s := &registry.Snapshot{VMs: []registry.VM{v}}
	for _, c := range []struct {
		at  time.Time
		own bool
	}{{made.Add(-time.Second), false}, {made.Add(time.Second), true}} {
		lh, _ := recordstest.Host(t, "a")
		w := historyWriter{dir: filepath.Join(lh.State, historyDir)}
		files := []string{lh.ConsoleFile("web"), filepath.Join(w.dir, "web")}
		for _, path := range files {
			if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600), os.Chtimes(path, c.at, c.at)); err != nil {
				t.Fatal(err)
			}
		}
		lh.RetireConsole(v)
		w.forget(s)
		for _, path := range files {
			if _, err := os.Stat(path); (err == nil) != c.own {
				t.Errorf("%s, own %v: %v", path, c.own, err)
			}
		}
		if kept := ownSamples(s, []client.Sample{{VM: "web", Time: c.at}}); (len(kept) == 1) != c.own {
			t.Errorf("samples, own %v: %v", c.own, kept)
		}
	}
}

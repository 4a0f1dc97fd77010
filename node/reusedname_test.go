// SPDX-License-Identifier: Apache-2.0

package node

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"tandem/registry"
)

// A VM gets none of the console log, history, samples or copies of a deleted VM of its name, and keeps its own.
func TestNamesake(t *testing.T) {
	made := time.Now().Add(-time.Hour)
	v := registry.VM{Name: "web", Made: made}
	s := &registry.Snapshot{VMs: []registry.VM{v}}
	for _, c := range []struct {
		at  time.Time
		own bool
	}{{made.Add(-time.Second), false}, {made.Add(time.Second), true}} {
		n := &Node{opt: Options{State: t.TempDir(), Log: slog.New(slog.DiscardHandler)}}
		k := keeper{dir: filepath.Join(n.opt.State, historyDir)}
		files := []string{n.consoleFile("web"), filepath.Join(k.dir, "web")}
		for _, path := range files {
			if err := errors.Join(os.Mkdir(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600), os.Chtimes(path, c.at, c.at)); err != nil {
				t.Fatal(err)
			}
		}
		n.retireConsole(v)
		k.forget(s)
		for _, path := range files {
			if _, err := os.Stat(path); (err == nil) != c.own {
				t.Errorf("%s, own %v: %v", path, c.own, err)
			}
		}
		if kept := ownSamples(s, []Sample{{VM: "web", Time: c.at}}); (len(kept) == 1) != c.own {
			t.Errorf("samples, own %v: %v", c.own, kept)
		}
	}
	old, own := &process{VM: "web", Made: made.Add(-time.Hour)}, &process{VM: "web", Made: made}
	if !old.outlived(s) || own.outlived(s) {
		t.Errorf("outlived: the old copy %v, the VM's own %v", old.outlived(s), own.outlived(s))
	}
}

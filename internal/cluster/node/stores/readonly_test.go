// SPDX-License-Identifier: Apache-2.0

package stores

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"testing"

	"tandem/internal/host/nbd"
	"tandem/internal/host/volume"
	"tandem/internal/services/store"
	"tandem/internal/services/store/wire"
)

// A disk that a VM is writing to is not read-only, although the store lets a stranger only read it. Clones, snapshots and restores
// leave a read-only disk out.
func TestDiskInUseIsNotReadOnly(t *testing.T) {
	dir := t.TempDir()
	exports := []store.Export{{Name: "many", Path: filepath.Join(dir, "many.raw")}, {Name: "disc", Path: filepath.Join(dir, "disc.raw"), ReadOnly: true}}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err := errors.Join(err, os.WriteFile(exports[0].Path, make([]byte, 4096), 0o600), os.WriteFile(exports[1].Path, make([]byte, 4096), 0o600)); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error)
	go func() { ended <- store.Serve(t.Context(), l, store.Config{Exports: exports}) }()
	t.Cleanup(func() { t.Log(<-ended) })
	at := "nbd://" + l.Addr().String() + "/"
	user, err := nbd.DialAs(t.Context(), at+"many", wire.User{Realm: "cluster", VM: "web", Many: true}, 1, func() {})
	if err != nil {
		t.Fatal(err)
	}
	defer user.Close()
	for _, e := range exports {
		if got := ReadOnlyDisk(t.Context(), volume.Parse(at+e.Name)); got != e.ReadOnly {
			t.Errorf("%s is read-only: %v", e.Name, got)
		}
	}
}

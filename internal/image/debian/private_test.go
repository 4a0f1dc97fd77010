// SPDX-License-Identifier: Apache-2.0

package debian

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"tandem/internal/image"
	"tandem/internal/image/internal/fileio"
)

// Other users can read an image's kernel, and nothing that may hold a secret.
func TestSecretsArePrivate(t *testing.T) {
	files := []string{"kernel", "initrd", image.SeedName, image.DiskName, image.DiskFile(1)}
	o := Options{Dir: t.TempDir()}
	_, err := o.Install(&image.Manifest{Kind: image.KindImport}, func(tmp string) (err error) {
		for _, name := range files {
			err = errors.Join(err, fileio.WriteFile(filepath.Join(tmp, name), nil))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range files {
		if st, err := os.Stat(filepath.Join(o.Dir, name)); err != nil || (st.Mode()&0o004 != 0) != (name == "kernel") {
			t.Errorf("%s: %v, %v", name, st, err)
		}
	}
}

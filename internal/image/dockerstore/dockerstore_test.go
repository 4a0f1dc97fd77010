// SPDX-License-Identifier: Apache-2.0

package dockerstore

import (
	"archive/tar"
	"bytes"
	"cmp"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/distribution/reference"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/static"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"tandem/internal/image/ext4"
)

func layerOf(t *testing.T, entries ...tar.Header) v1.Layer {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, h := range entries {
		if err := w.WriteHeader(&h); err != nil {
			t.Fatal(err)
		}
	}
	w.Close()
	return static.NewLayer(archive.Bytes(), types.OCIUncompressedLayer)
}

// add puts an image with one layer on a disk that has /etc/shadow.
func add(t *testing.T, l v1.Layer) (*ext4.FS, error) {
	disk, err1 := os.Create(t.TempDir() + "/disk")
	t.Cleanup(func() { disk.Close() })
	fs, err2 := ext4.New(disk, ext4.Options{Size: ext4.MinSize})
	img, err3 := mutate.AppendLayers(empty.Image, l)
	name, err4 := reference.ParseNormalizedNamed("web")
	if err := cmp.Or(err1, err2, err3, err4, fs.Create("/etc/shadow", ext4.Attr{}, 0, nil)); err != nil {
		t.Fatal(err)
	}
	return fs, New(fs, time.Time{}).AddImage(t.Context(), name, img, io.Discard)
}

// No name and no link leads out of a layer, and a whiteout becomes a device.
func TestLayerIsConfined(t *testing.T) {
	l := layerOf(t, tar.Header{Name: "../../etc/a"}, tar.Header{Name: "etc/.wh.gone"},
		tar.Header{Name: "top", Typeflag: tar.TypeSymlink, Linkname: "/etc"}, tar.Header{Name: "top/b"},
		tar.Header{Name: "up", Typeflag: tar.TypeSymlink, Linkname: strings.Repeat("../", 9)}, tar.Header{Name: "up/etc/c"})
	fs, err := add(t, l)
	if err != nil {
		t.Fatal(err)
	}
	diff, _ := l.DiffID()
	for name, want := range map[string]ext4.Kind{"a": ext4.Regular, "b": ext4.Regular, "c": ext4.Regular, "gone": ext4.Char} {
		if kind, _, err := fs.Stat(root + "overlay2/" + diff.Hex + "/diff/etc/" + name); kind != want {
			t.Errorf("%s has the kind %#x: %v", name, kind, err)
		}
	}
	if _, err := add(t, layerOf(t, tar.Header{Name: "loot", Typeflag: tar.TypeLink, Linkname: "/etc/shadow"})); err == nil {
		t.Error("a layer has a hard link to a file of the guest")
	}
}

type forged struct {
	v1.Layer
	content v1.Layer
}

func (f forged) Uncompressed() (io.ReadCloser, error) { return f.content.Uncompressed() }

// A layer is refused if it is not the one that its image names.
func TestForgedLayer(t *testing.T) {
	if _, err := add(t, forged{layerOf(t), layerOf(t, tar.Header{Name: "a"})}); err == nil || !strings.Contains(err.Error(), "checksum") {
		t.Error(err)
	}
}

// SPDX-License-Identifier: Apache-2.0

// Package dockerstore writes images and volumes into the /var/lib/docker of a new disk, as Docker's overlay2 driver keeps them.
// A guest would take many times as long to unpack the images, and docker load forgets their digests.
//
//	image/overlay2/repositories.json            names and digests → image
//	image/overlay2/imagedb/content/sha256/IMAGE its configuration, which lists its layers
//	image/overlay2/layerdb/sha256/CHAIN         a layer on top of certain others
//	overlay2/CHAIN/diff                         its files
//	volumes/NAME/_data, volumes/metadata.db     a volume's files, and its labels
//
// # Why does the build write Docker's directory itself?
//
// docker load in a guest is slow, would run in every VM of the image, and forgets the digests by which many projects
// name their images. The format of the overlay2 driver is small, and later releases of Docker must still read it. The
// guest's daemon.json names that driver, and the build lets the guest's Docker start containers from the result.
//
// # Why does the guest move a container's own files into place?
//
// A committed image would have another name and ID than the one in the Compose file, and would keep old data under
// every later container. The files are written as an upper directory of overlayfs instead, which the guest renames into
// the container that Compose has created. That costs no time, and the container is what it was before.
package dockerstore

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"strings"
	"time"

	"github.com/distribution/reference"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"go.etcd.io/bbolt"

	"tandem/internal/image/ext4"
)

const (
	root      = "/var/lib/docker/"
	maxLayers = 125 // Docker's limit
)

// Store is Docker's directory on a disk that is being made. It is complete after Close.
type Store struct {
	fs      *ext4.FS
	time    time.Time
	names   map[string]map[string]string // images' IDs, by repository and reference
	volumes []volume
	err     error // the first of dir and file
}

type volume struct {
	Name, Driver string
	Labels       map[string]string
}

// New begins the directory. Docker's own files get the time t.
func New(fs *ext4.FS, t time.Time) *Store {
	s := &Store{fs: fs, time: t, names: map[string]map[string]string{}}
	s.dir(root, 0o710)
	s.dir(root+"image", 0o700)
	s.dir(root+"overlay2", 0o710)
	s.dir(root+"volumes", 0o701)
	return s
}

// AddImage unpacks those layers of an image that the store lacks. progress gets their bytes.
func (s *Store) AddImage(ctx context.Context, name reference.Named, img v1.Image, progress io.Writer) error {
	id, err1 := img.ConfigName()
	raw, err2 := img.RawConfigFile()
	config, err3 := img.ConfigFile()
	if err := cmp.Or(err1, err2, err3); err != nil {
		return err
	}
	if len(config.RootFS.DiffIDs) > maxLayers {
		return fmt.Errorf("it has more than the %d layers that Docker allows", maxLayers)
	}
	var top *layer
	for _, diff := range config.RootFS.DiffIDs {
		top = newLayer(diff, top)
		if err := s.addLayer(ctx, top, img, progress); err != nil {
			return fmt.Errorf("layer %.12s: %w", diff.Hex, err)
		}
	}
	s.file(root+"image/overlay2/imagedb/content/sha256/"+id.Hex, string(raw))
	s.addName(name, id.String())
	return s.err
}

// addName stores NAME:TAG@DIGEST under its digest alone, as a pull does.
func (s *Store) addName(name reference.Named, id string) {
	repository, key := reference.FamiliarName(name), reference.FamiliarString(reference.TagNameOnly(name))
	if pinned, ok := name.(reference.Digested); ok {
		key = repository + "@" + pinned.Digest().String()
	}
	if s.names[repository] == nil {
		s.names[repository] = map[string]string{}
	}
	s.names[repository][key] = id
}

// VolumeDir is where the files of a local volume are.
func VolumeDir(name string) string { return root + "volumes/" + name + "/_data" }

// AddVolume makes an empty local volume.
func (s *Store) AddVolume(name string, labels map[string]string) {
	s.dir(path.Dir(VolumeDir(name)), 0o701)
	s.dir(VolumeDir(name), 0o755)
	s.volumes = append(s.volumes, volume{name, "local", labels})
}

// Close writes the lists of the images and the volumes. It needs a temporary directory.
func (s *Store) Close(tmp string) error {
	names, err1 := json.Marshal(map[string]any{"Repositories": s.names})
	volumes, err2 := s.volumeDatabase(path.Join(tmp, "volumes.db"))
	s.file(root+"image/overlay2/repositories.json", string(names))
	s.file(root+"volumes/metadata.db", string(volumes))
	return cmp.Or(err1, err2, s.err)
}

func (s *Store) volumeDatabase(file string) ([]byte, error) {
	db, err := bbolt.Open(file, 0o600, &bbolt.Options{PageSize: 4096, NoSync: true})
	if err != nil {
		return nil, err
	}
	defer os.Remove(file)
	err = db.Update(func(tx *bbolt.Tx) error {
		bucket, err := tx.CreateBucket([]byte("volumes"))
		for i := 0; i < len(s.volumes) && err == nil; i++ {
			text, _ := json.Marshal(s.volumes[i]) // it has only strings
			err = bucket.Put([]byte(s.volumes[i].Name), text)
		}
		return err
	})
	if err = errors.Join(err, db.Close()); err != nil {
		return nil, err
	}
	return os.ReadFile(file)
}

func (s *Store) dir(name string, mode uint16) {
	s.err = cmp.Or(s.err, s.fs.Mkdir(name, ext4.Attr{Mode: mode, Time: s.time}))
}

func (s *Store) file(name, text string) {
	s.err = cmp.Or(s.err, s.fs.Create(name, ext4.Attr{Mode: 0o600, Time: s.time}, int64(len(text)), strings.NewReader(text)))
}

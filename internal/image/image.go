// SPDX-License-Identifier: Apache-2.0

// Package image opens and stores guest images: a directory with a manifest, a disk, and the kernel or firmware
// that boots it. The packages debian, container and importer build them.
//
// # How does tandem know that nobody wrote to an image's disk?
//
// A new disk gets a fixed, old modification time, which any write changes. A copy that loses the time counts as written
// to, which is the safe side.
package image

import (
	"cmp"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"tandem/internal/image/internal/fileio"
)

// Image is a guest to start: the paths of its files and the kernel command line.
// A path is empty where the image has no such file.
type Image struct {
	Dir            string
	Firmware       string // if it starts this and not a kernel; Kernel is then what the firmware starts
	Kernel, Initrd string
	Disk           string
	MoreDisks      []string // of an imported machine
	Seed           string   // a second disk, with cloud-init's data
	Append         string
	Manifest       Manifest
}

// Kind tells how an image was made.
type Kind string

const (
	KindDebian Kind = "debian" // of packages; also that of images without a kind
	KindImport Kind = "import" // of a disk that others made
	KindOCI    Kind = "oci"    // of a container image
)

// Manifest is image.json.
type Manifest struct {
	Format        int               `json:"format"`
	Kind          Kind              `json:"kind,omitempty"`
	Source        string            `json:"source,omitempty"` // the file or reference it was made of, if no packages
	Digest        string            `json:"digest,omitempty"` // of the container image
	Labels        map[string]string `json:"labels,omitempty"` // of the container image
	Ports         []string          `json:"ports,omitempty"`  // that its program serves, for instance 80/tcp
	Suite         string            `json:"suite,omitempty"`
	Release       string            `json:"release,omitempty"` // e.g. "13.7"
	Date          time.Time         `json:"date,omitzero"`     // of the release
	Architecture  string            `json:"architecture"`
	KernelVersion string            `json:"kernel_version,omitempty"`
	Append        string            `json:"append"`
	Loader        string            `json:"loader,omitempty"` // what on the disk says which kernel starts: it is read again at each start
	Words         string            `json:"words,omitempty"`  // more of Append, beside what the disk says
	Mended        bool              `json:"mended,omitempty"` // what the disk's start lacks is added to it
	Requested     []string          `json:"requested,omitempty"`
	Users         []string          `json:"users,omitempty"`
	Scripts       string            `json:"scripts,omitempty"`  // hash of what tandem itself puts into the guest
	Setup         string            `json:"setup,omitempty"`    // names the cached tree of the configured packages
	Layers        []string          `json:"layers,omitempty"`   // name the cached trees that Setup was made from
	DiskSize      int64             `json:"disk_size"`          // bytes
	DiskTime      time.Time         `json:"disk_time,omitzero"` // of its last change, until a guest writes to it; zero of earlier programs
	SHA256        map[string]string `json:"sha256"`             // of all files but the disk, which changes
	Packages      []PackageInfo     `json:"packages,omitempty"`
	Hardware      Hardware          `json:"hardware,omitzero"`
	Omitted       []string          `json:"not_carried_over,omitempty"` // of an imported machine, for people
}

// Arch is the processor of the image's guest. Where the manifest has none, there was only one.
func (m *Manifest) Arch() Arch { return cmp.Or(Arch(m.Architecture), RISCV64) }

// PackageInfo is one package of the image. That of the kernel is not on the disk.
type PackageInfo struct {
	Name    string `json:"name"`
	Version string `json:"version"`
	SHA256  string `json:"sha256"`
	OnDisk  bool   `json:"on_disk"`
}

const (
	manifestFormat = 1
	ManifestName   = "image.json"
)

// DiskName is the file with the guest's disk, which changes; hashed are those
// that must stay as they are. An image has those that it needs.
const DiskName = "disk.raw"

// KnownHosts is the file beside them by which ssh knows the guest. A new one has other keys.
const KnownHosts = "known_hosts"

var HashedFiles = []string{"firmware", "kernel", "initrd", SeedName}

// Write writes image.json, with the hashes of the files beside it.
func (m *Manifest) Write(dir string) error {
	m.Format, m.SHA256 = manifestFormat, map[string]string{}
	for _, name := range HashedFiles {
		f, err := os.Open(filepath.Join(dir, name))
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		m.SHA256[name], _, err = fileio.HashFile(f)
		f.Close()
		if err != nil {
			return err
		}
	}
	text, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return err
	}
	return fileio.WriteFile(filepath.Join(dir, ManifestName), append(text, '\n'))
}

// Open reads the image in a directory and checks the files that don't change.
func Open(dir string) (*Image, error) {
	i, err := OpenBoot(dir)
	if err != nil {
		return nil, err
	}
	i.Disk = filepath.Join(dir, DiskName)
	if st, err := os.Stat(i.Disk); err != nil || !st.Mode().IsRegular() {
		return nil, fmt.Errorf("image %s has no disk (%v): create the image again", dir, err)
	}
	if i.MoreDisks, err = i.Manifest.MoreDiskPaths(dir); err != nil {
		return nil, err
	}
	return i, nil
}

// OpenBoot opens what of an image boots, for a VM with a disk of its own: the image's
// need not be on this host.
func OpenBoot(dir string) (*Image, error) {
	m, err := ReadManifest(dir)
	if err != nil {
		return nil, err
	}
	i := &Image{Dir: dir, Append: m.Append, Manifest: m}
	for k, path := range []*string{&i.Firmware, &i.Kernel, &i.Initrd, &i.Seed} {
		name := HashedFiles[k]
		want, ok := m.SHA256[name]
		if !ok && (name != "kernel" || m.SHA256["firmware"] != "") {
			continue
		}
		if raw, err := hex.DecodeString(want); err != nil || len(raw) != 32 {
			return nil, fmt.Errorf("image %s: %s gives no SHA256 of its %s: create the image again", dir, ManifestName, name)
		}
		*path = filepath.Join(dir, name)
		if err := fileio.Check("the "+name+" of image "+dir, *path, fileio.Digest{Sha256: want}); err != nil {
			var changed *fileio.ChangedError
			if errors.As(err, &changed) {
				changed.Remedy = "create the image again"
			} else {
				err = fmt.Errorf("image %s: its %s: %w: run tandem as the user who created the image, or create it again", dir, name, fileio.Why(err))
			}
			return nil, err
		}
	}
	return i, nil
}

func (i *Image) String() string {
	return fmt.Sprintf("%s: %s", i.Dir, i.Manifest.describe())
}

// describe says what an image was made of.
func (m *Manifest) describe() string {
	if m.Kind != KindDebian {
		return m.Source
	}
	return strings.Join(append([]string{"Debian " + m.Release, "Linux " + m.KernelVersion}, m.Requested...), ", ")
}

// Hold keeps a disk from everybody else until release. Its error says who has it.
type Hold func(disk string) (release func() error, err error)

// SeedName is the file with the disk on which cloud-init looks for its data.
const SeedName = "seed.iso"

// SPDX-License-Identifier: Apache-2.0

package site

import (
	"crypto/sha256"
	"encoding/hex"
	"os"
	"path/filepath"

	"tandem/internal/host/nbd"
)

// A confined process can read only the certificates of the stores that it was started with. For a disk that comes later, its
// daemon puts a copy of the certificates among the process's own.

// LentCertificates returns where a process with a directory of certificates finds its copy of a store's directory.
func LentCertificates(own, stores string) string {
	sum := sha256.Sum256([]byte(stores))
	return filepath.Join(own, "store-"+hex.EncodeToString(sum[:8]))
}

// withLent returns the address by which this process opens a disk.
func (s *Site) withLent(disk string) string {
	dir, _, _ := nbd.Opens(disk)
	if dir == "" || s.cfg.Certificates == "" {
		return disk
	}
	if _, err := os.ReadDir(dir); err == nil {
		return disk
	}
	lent := LentCertificates(s.cfg.Certificates, dir)
	if _, err := os.Stat(lent); err != nil {
		return disk
	}
	return nbd.WithCertificates(disk, lent)
}

// SPDX-License-Identifier: Apache-2.0

package bootfiles

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"tandem/internal/cluster/api"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/image"
	"tandem/internal/image/debian"
)

// "uefi" and "bios" are names like the path of a kernel, but no host needs to have the file: the daemon that
// is asked fetches it from Debian. From then on it is pinned and spread like any other boot file.

const (
	downloadsDir = "downloads" // Debian's index and firmware packages, in the state directory
	downloadTime = 5 * time.Minute
)

// markFirmware records in a spec whether its pinned files are x86-64 firmware.
func markFirmware(s *vmspec.Spec, isPCFirmware bool, imageArch string) error {
	s.PCFirmware = isPCFirmware
	if !isPCFirmware {
		return s.CheckWithoutPCFirmware()
	}
	if imageArch == string(image.RISCV64) && s.Kernel == "" {
		return fmt.Errorf("UEFI and BIOS firmware are for amd64 guests, and the image %s is for riscv64: leave out --firmware", s.Image)
	}
	s.Arch = string(image.AMD64)
	return s.CheckPCFirmware()
}

// FetchFirmware makes sure that this host has a kind of firmware, before the hosts are surveyed. It does nothing
// for other names. A witness keeps no boot files, so it leaves that to the survey.
func (bf *Finder) FetchFirmware(ctx context.Context, s *registry.Snapshot, q *bootRequest) error {
	if !image.IsFirmwareKind(q.Firmware) {
		return nil
	}
	if self, _ := s.Node(bf.records.Self()); self.Witness {
		q.Fetch = true
		return nil
	}
	if _, err := bf.firmwareFile(ctx, q.Firmware, true); err != nil {
		return api.Refuse("%s could not fetch the firmware: %w", bf.records.Self(), err)
	}
	return nil
}

func (bf *Finder) firmwareFile(ctx context.Context, kind string, fetch bool) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, downloadTime)
	defer cancel()
	return debian.FetchFirmware(ctx, kind, debian.Options{CacheDir: filepath.Join(bf.local.State, downloadsDir), Offline: !fetch})
}

// findFirmware describes the firmware that a request names.
func (bf *Finder) findFirmware(q bootRequest) (found, error) {
	if !image.IsFirmwareKind(q.Firmware) {
		f, err := bf.findFile(q.Firmware, q.Keep)
		f.PCFirmware = err == nil && image.IsFirmwareFile(q.Firmware)
		return f, err
	}
	path, err := bf.firmwareFile(context.Background(), q.Firmware, q.Fetch) // The download continues if the survey times out.
	if err != nil {
		return found{}, err
	}
	b, err := os.ReadFile(path)
	f := found{Sum: fmt.Sprintf("%x", sha256.Sum256(b)), PCFirmware: true}
	if err == nil && q.Keep {
		err = bf.cache.cacheFile(f.Sum, func(put func(io.Reader) error) error { return put(bytes.NewReader(b)) })
	}
	return f, err
}

// SPDX-License-Identifier: Apache-2.0

package vmspec

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/host/volume"
)

// The defaults of an archive's settings.
const (
	defaultKeep   = "168h"
	defaultDaily  = "720h"
	defaultVerify = "168h"

	longestRetention = 100 * 366 * 24 * time.Hour
)

// Archiving is the settings of a VM's archive, with their defaults.
type Archiving struct {
	Name                string // empty if the VM has no archive
	Keep, Daily, Verify time.Duration
}

// Archive returns the settings of the VM's archive.
func (s Spec) Archive() Archiving { return s.archive }

// HadArchive reports whether the VM has an archive, or that was switched off.
func (s Spec) HadArchive() bool { return s.given.Archive != "" }

func parseArchiving(s client.Spec) Archiving {
	parse := func(text, standard string) time.Duration {
		d, _ := time.ParseDuration(cmp.Or(text, standard))
		return d
	}
	a := Archiving{s.Archive, parse(s.ArchiveKeep, defaultKeep), parse(s.ArchiveDaily, defaultDaily), parse(s.ArchiveVerify, defaultVerify)}
	if a.Name == "none" {
		a.Name = ""
	}
	return a
}

// ErrManyWriters is the reason why a VM that shares a disk can't be archived: the disk changes without entries in the VM's log.
var ErrManyWriters = errors.New("the VM shares a disk with other VMs, whose writes no replay could repeat: detach that disk, or use snapshots")

func checkArchive(s *client.Spec) error {
	if parseArchiving(*s).Name != "" && slices.ContainsFunc(volume.ParseAll(s.Disks), volume.Disk.HasManyWriters) {
		return ErrManyWriters
	}
	return nil
}

func checkArchiveKeep(s *client.Spec) error {
	return checkPeriod(s.ArchiveKeep, time.Minute, false, "choose 1m to 100 years, such as 7d")
}

func checkArchiveDaily(s *client.Spec) error {
	return checkPeriod(s.ArchiveDaily, 24*time.Hour, true, "choose 1d to 100 years, such as 30d, or 0 for none")
}

func checkArchiveVerify(s *client.Spec) error {
	return checkPeriod(s.ArchiveVerify, time.Minute, true, "choose 1m or more, such as 7d, or 0 for never")
}

func checkPeriod(text string, least time.Duration, mayBeZero bool, remedy string) error {
	d, err := time.ParseDuration(text)
	tooShort := d < least && (d != 0 || !mayBeZero)
	if err != nil || d > longestRetention || tooShort {
		return errors.New(remedy)
	}
	return nil
}

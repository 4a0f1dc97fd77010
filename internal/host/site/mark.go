// SPDX-License-Identifier: Apache-2.0

package site

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"tandem/internal/base/atomicfile"
	"tandem/internal/core/world"
	hostfiles "tandem/internal/host"
	"tandem/internal/machine/event"
)

// # Why may a VM boot from its backup's disks?
//
// Otherwise a power cut that destroys the primary's server would need an operator, although the backup has every write
// that a client was told of. The price is that the primary must claim a new epoch even when it dismisses its backup.
//
// # When is a copy's mark written?
//
// A copy writes its mark before it claims an epoch, so the winner's disks are current at the moment it wins. A backup
// marks its disks as incomplete before it is resynchronized. It adds the primary's claim once it has executed the log
// up to the point from which outputs wait for its flushes. The design rules say what follows from a mark.

// The mark of a replicated disk, world.DiskMark, is a file beside it, FILE.tandem:
//
//	tandem disk 1
//	vm web
//	current 12 5f0c…@host1        it is the disk of epoch 12, if that epoch is this owner's
//	current 11 77ab…@host1        what it was before it tried that claim
//
// or, of a disk that follows another, perhaps half copied: "copy".
const (
	markSuffix = ".tandem"
	markForm   = "tandem disk 1\n"
	maxMark    = 64 << 10 // bytes
)

func loadMark(path string) (m world.DiskMark, err error) {
	b, err := hostfiles.ReadPlain(path, maxMark)
	if errors.Is(err, fs.ErrNotExist) {
		return m, nil
	}
	if err != nil {
		return m, err
	}
	body, ok := strings.CutPrefix(string(b), markForm)
	for _, line := range strings.Split(strings.TrimSuffix(body, "\n"), "\n") {
		var c world.DiskClaim
		word, rest, _ := strings.Cut(line, " ")
		switch {
		case word == "vm":
			m.VM = rest
		case line == "copy":
			m.Copy = true
		case word == "current":
			if n, _ := fmt.Sscanf(rest, "%d %s", &c.Epoch, &c.Owner); n != 2 {
				ok = false
			}
			m.Current = append(m.Current, c)
		default:
			ok = false
		}
	}
	if !ok || m.VM == "" {
		return m, fmt.Errorf("%s is damaged: check that this is the right disk, remove the file, and start with --force", path)
	}
	return m, nil
}

func saveMark(path string, m world.DiskMark) error {
	b := []byte(markForm + "vm " + m.VM + "\n")
	if m.Copy {
		b = append(b, "copy\n"...)
	}
	for _, c := range m.Current {
		b = fmt.Appendf(b, "current %d %s\n", c.Epoch, c.Owner)
	}
	if err := atomicfile.Write(path, 0o600, b); err != nil {
		return fmt.Errorf("save the disk's mark in %s: %w", path, err)
	}
	return nil
}

// ErrStale is wrapped by the errors of disks that are not the VM's newest.
var ErrStale = errors.New("stale disk")

// checkMark says why a VM should not boot from a disk.
func (s *Site) checkMark(path string, rec world.Record) error {
	m, err := loadMark(path + markSuffix)
	switch {
	case err != nil:
		return err
	case m.VM != "" && m.VM != s.cfg.VM:
		return fmt.Errorf("disk %s belongs to the VM %s according to %s%s: give this VM its own disk, or start with --force", path, m.VM, path, markSuffix)
	case m.Boots(rec):
		return nil
	case m.Copy:
		return fmt.Errorf("%w: %s belonged to a backup, so it may lack the primary's last writes or be partly copied. The VM's current disk is the one from epoch %d (%s): "+
			"start the VM there, or with --force here if that disk is lost", ErrStale, path, rec.Epoch, rec.Owner)
	}
	return fmt.Errorf("%w: %s is not the VM's newest disk, which is the one from epoch %d (%s). "+
		"Start the VM there. If that disk is lost, start here with --force, which discards the newer writes", ErrStale, path, rec.Epoch, rec.Owner)
}

// markClaim marks all of the VM's own disks before an epoch is claimed.
func (s *Site) markClaim(epoch event.Epoch) error {
	for _, slot := range s.cfg.Slots {
		if !slot.Mode.Own() {
			continue
		}
		path := slot.Disk + markSuffix
		m, err := loadMark(path)
		if err != nil {
			return err
		}
		if err := saveMark(path, m.Claimed(s.cfg.VM, world.DiskClaim{Epoch: epoch, Owner: s.cfg.Owner})); err != nil {
			return err
		}
	}
	return nil
}

// SPDX-License-Identifier: Apache-2.0

package site

import (
	"cmp"
	"errors"
	"path/filepath"
	"slices"

	"tandem/internal/base/atomicfile"
	"tandem/internal/host/tap"
)

// EthernetMTU is what a guest uses unless it is told another MTU.
const EthernetMTU = 1500

// TestedTap is a tap that sends test frames.
type TestedTap struct {
	*tap.Tap
	Name string
	Slot int
}

// testTap has a new tap send test frames, or closes it.
func (s *Site) testTap(t *tap.Tap, cfg tap.Config, slot int) error {
	if err := t.Rehearse(s.cfg.TestFrames, cmp.Or(tap.DeviceMTU(cfg), EthernetMTU)); err != nil {
		return errors.Join(err, t.Close())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tested = append(slices.DeleteFunc(s.tested, func(old TestedTap) bool { return old.Name == cfg.Name }), TestedTap{t, cfg.Name, slot})
	return nil
}

// TestedTaps returns the taps that send test frames. Any goroutine may call it.
func (s *Site) TestedTaps() []TestedTap {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.tested)
}

// RehearseMark writes and flushes a file beside the replicated disks, just as a claim writes their mark.
func (s *Site) RehearseMark() error {
	return atomicfile.Write(filepath.Join(string(s.cfg.Disks), rehearsalFile), 0o600, []byte(markForm))
}

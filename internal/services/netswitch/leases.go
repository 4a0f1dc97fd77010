// SPDX-License-Identifier: Apache-2.0

package netswitch

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"

	"tandem/internal/base/atomicfile"
	"tandem/internal/core/vswitch"
)

// leaseBook is the file that DHCP's leases are in, so that a switch that starts again gives
// no running guest's address to another (RFC 2131 §1.6, §3.1). It may be lost: then guests
// are asked.
type leaseBook struct {
	path  string // empty for none
	start time.Time
}

// storedLeases is the file, JSON.
type storedLeases struct {
	Version int           `json:"version"` // 0 up to release 0.10.0
	Leases  []storedLease `json:"leases"`
}

type storedLease struct {
	MAC   string     `json:"mac"`
	IP    netip.Addr `json:"ip"`
	Until time.Time  `json:"until"`
}

// maxLeaseFile bounds what is read, in bytes.
const maxLeaseFile = 64 << 20

// PredatesAdmission reports whether a lease file was last written by 0.10.0 or earlier, when a switch admitted everybody by default.
func PredatesAdmission(leaseFile string) bool {
	var s storedLeases
	text, err := os.ReadFile(leaseFile)
	return err == nil && json.Unmarshal(text, &s) == nil && s.Version == 0
}

// read gives the leases to add, each with the time since the start at which it ends. Whoever may
// write the file may say anything in it.
func (b leaseBook) read(add func(m vswitch.MAC, ip netip.Addr, until time.Duration)) error {
	if b.path == "" {
		return nil
	}
	f, err := os.Open(b.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	var s storedLeases
	if err := json.NewDecoder(io.LimitReader(f, maxLeaseFile)).Decode(&s); err != nil {
		return fmt.Errorf("%s: %w", b.path, err)
	}
	for _, l := range s.Leases {
		if m, err := net.ParseMAC(l.MAC); err == nil && len(m) == len(vswitch.MAC{}) && l.IP.Is4() {
			add(vswitch.MAC(m), l.IP, min(l.Until.Sub(b.start), leaseTime))
		}
	}
	return nil
}

// write replaces the file as a whole.
func (b leaseBook) write(leases map[netip.Addr]lease) error {
	if b.path == "" {
		return nil
	}
	s := storedLeases{Version: 1}
	for ip, l := range leases {
		if l.mac != (vswitch.MAC{}) {
			s.Leases = append(s.Leases, storedLease{l.mac.String(), ip, b.start.Add(l.until).UTC().Truncate(time.Second)})
		}
	}
	slices.SortFunc(s.Leases, func(a, b storedLease) int { return a.IP.Compare(b.IP) })
	text, err := json.MarshalIndent(s, "", "\t")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(b.path), 0o700); err != nil {
		return err
	}
	return atomicfile.Write(b.path, 0o600, text, []byte("\n"))
}

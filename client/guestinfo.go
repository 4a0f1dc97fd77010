// SPDX-License-Identifier: Apache-2.0

package client

import (
	"fmt"
	"net/netip"
	"strings"
	"unicode"
)

// GuestInfo is what a guest's agent says. A field is empty if the agent does not tell.
type GuestInfo struct {
	HostName    string            `json:"host_name,omitempty"`
	System      string            `json:"system,omitempty"`
	Kernel      string            `json:"kernel,omitempty"`
	Addresses   []string          `json:"addresses,omitempty"` // IPv4 and IPv6 with their prefix lengths
	FileSystems []GuestFileSystem `json:"file_systems,omitempty"`
}

// GuestFileSystem is one that the guest has mounted.
type GuestFileSystem struct {
	MountPoint string `json:"mount_point"`
	Type       string `json:"type"`
	Total      int64  `json:"total_bytes"`
	Free       int64  `json:"free_bytes"`
}

// maxGuestItems bounds the addresses, and the file systems.
const maxGuestItems = 32

// Safe returns a copy that is small enough to be stored, and whose text may be printed on a terminal. It is nil if g is.
func (g *GuestInfo) Safe() *GuestInfo {
	if g == nil {
		return nil
	}
	safe := &GuestInfo{HostName: safeText(g.HostName), System: safeText(g.System), Kernel: safeText(g.Kernel)}
	for _, text := range g.Addresses {
		if a, err := netip.ParsePrefix(text); err == nil && a.Addr().IsGlobalUnicast() && len(safe.Addresses) < maxGuestItems {
			safe.Addresses = append(safe.Addresses, a.String())
		}
	}
	for _, f := range g.FileSystems {
		if f.Total > 0 && f.Free >= 0 && f.Free <= f.Total && len(safe.FileSystems) < maxGuestItems {
			safe.FileSystems = append(safe.FileSystems, GuestFileSystem{safeText(f.MountPoint), safeText(f.Type), f.Total, f.Free})
		}
	}
	return safe
}

func safeText(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return '?'
	}, fmt.Sprintf("%.100s", s))
}

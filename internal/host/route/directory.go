// SPDX-License-Identifier: Apache-2.0

package route

import (
	"bytes"
	"encoding/json"
	"net/netip"
	"os"
	"path/filepath"

	"tandem/internal/base/atomicfile"
	"tandem/internal/services/netswitch"
)

// directoryFile is replaced whole, so a replica's sandbox must admit the directory that it is in.
const directoryFile = "names.json"

// Directory is what the gateways of a server know of the cluster. The daemon keeps it in a file, so that
// names are resolved while the daemon is stopped.
type Directory struct {
	netswitch.Directory
	// Machines has the addresses of the cluster's machines. They trust a server's address, so the NAT does not connect to them.
	Machines []netip.Addr `json:",omitempty"`
}

// NewDirectory returns a directory with this server's resolvers and no guests.
func NewDirectory() (d Directory) {
	if d.Resolvers = netswitch.NameServers(netswitch.ResolvConf); len(d.Resolvers) == 0 {
		d.Resolvers = []string{"127.0.0.1"} // resolv.conf(5)
	}
	return d
}

// Add gives a VM's first addresses the name VM.internal.
func (d *Directory) Add(vm string, c Config) {
	for _, ip := range c.First() {
		d.Names = append(d.Names, netswitch.Name{Name: vm + "." + domain, IP: ip})
	}
}

// Store writes the directory's file into dir, unless it is up to date.
func (d Directory) Store(dir string) error {
	text, err := json.Marshal(d)
	if err != nil {
		return err
	}
	path := filepath.Join(dir, directoryFile)
	if stored, _ := os.ReadFile(path); bytes.Equal(stored, text) { // one that can't be read is written again
		return nil
	}
	return atomicfile.Write(path, 0o644, text)
}

// LoadDirectory reads what Store has written.
func LoadDirectory(dir string) (d Directory, err error) {
	text, err := os.ReadFile(filepath.Join(dir, directoryFile))
	if err == nil {
		err = json.Unmarshal(text, &d)
	}
	return d, err
}

// SPDX-License-Identifier: Apache-2.0

package local

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"tandem/client"
	"tandem/internal/base/certs"
	"tandem/internal/base/release"
	"tandem/internal/base/testhook"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/vmspec"
)

// Files in the node's state folder.
const (
	SettingsFile = "node.json"
	arbiterDir   = "arbiter"                 // what replicas claim with
	EtcdFile     = arbiterDir + "/etcd.json" // etcd.Config, for replicas
	guardDir     = "guard"                   // replicas write here too
	GuardFile    = guardDir + "/etcd.guard"
	TiesDir      = "ties" // etcd.TieDir
	EtcdDir      = "etcd"
	etcdLog      = "etcd.log"
	PKIDir       = "pki"
	HostPair     = "node" // the name of our certificate's files
)

// Ports of replicas. A copy takes a free one.
const (
	FirstReplicaPort = 7400
	LastReplicaPort  = 7998 // the next is the tunnel's
)

// Settings are what a node knows of its cluster, on its own disk.
type Settings struct {
	Name     string   `json:"name"`
	Address  string   `json:"address"` // of this host, for the others
	Port     int      `json:"port"`
	Cluster  string   `json:"cluster"`
	Domain   string   `json:"domain,omitempty"`
	Labels   []string `json:"labels,omitempty"`
	Witness  bool     `json:"witness,omitempty"`
	Embedded bool     `json:"embedded"`            // an etcd member runs in this daemon
	NoMember bool     `json:"no_member,omitempty"` // of an embedded etcd that has enough without us
	Members  string   `json:"members,omitempty"`   // for its first start
	Joins    bool     `json:"joins,omitempty"`
	Joining  bool     `json:"joining,omitempty"` // the cluster has no record of this host yet
	URLs     []string `json:"etcd"`              // all of etcd's
	// Files of an external etcd; the embedded one uses the cluster's own.
	CA   string `json:"etcd_ca,omitempty"`
	Cert string `json:"etcd_cert,omitempty"`
	Key  string `json:"etcd_key,omitempty"`

	urlsMu sync.Mutex // guards URLs, which change while the daemon runs
}

func (s *Settings) EtcdURLs() []string {
	s.urlsMu.Lock()
	defer s.urlsMu.Unlock()
	return slices.Clone(s.URLs)
}

func LoadSettings(state string) (*Settings, error) {
	path := filepath.Join(state, SettingsFile)
	var s *Settings
	if err := LoadJSON(path, &s); err != nil {
		return nil, fmt.Errorf("%s can't be read (%w): restore the file, or remove its directory and join the cluster again", path, err)
	}
	return s, nil
}

func (s *Settings) Save(state string) error {
	s.urlsMu.Lock()
	defer s.urlsMu.Unlock()
	return SaveJSON(filepath.Join(state, SettingsFile), s)
}

// LoadJSON reads a file that SaveJSON has written. A file that is missing leaves v as it is, and is no error.
func LoadJSON(path string, v any) error {
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return json.Unmarshal(b, v)
}

func SaveJSON(path string, v any) error {
	b, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	return etcd.WriteFile(path, append(b, '\n'), 0o600)
}

func (s *Settings) at(offset int) string {
	return net.JoinHostPort(s.Address, strconv.Itoa(s.Port+offset))
}

func (s *Settings) ClientURL() string { return "https://" + s.at(0) }
func (s *Settings) PeerURL() string   { return "https://" + s.at(1) }
func (s *Settings) JoinAddr() string  { return s.at(2) }

// EtcdURLOf returns the ClientURL of a server, which its record has only by way of its JoinAddr.
func EtcdURLOf(server client.Node) (url string, known bool) {
	host, port, _ := net.SplitHostPort(server.Join) // without one, the port is no number
	p, err := strconv.Atoi(port)
	return (&Settings{Address: host, Port: p - 2}).ClientURL(), err == nil
}

// PeerURLOf returns the PeerURL that belongs to a ClientURL.
func PeerURLOf(clientURL string) string { return SettingsAt(clientURL).PeerURL() }

// SettingsAt returns the address and the port of the machine that has a ClientURL.
func SettingsAt(clientURL string) *Settings {
	host, port, _ := net.SplitHostPort(strings.TrimPrefix(clientURL, "https://"))
	p, _ := strconv.Atoi(port) // without one, nobody answers there
	return &Settings{Address: host, Port: p}
}

// Peers are where other daemons serve each other, by etcd's addresses: all know no more
// before etcd answers.
func (s *Settings) Peers() (list []string) {
	for _, url := range s.EtcdURLs() {
		if other := SettingsAt(url); other.Port != 0 && url != s.ClientURL() {
			list = append(list, other.JoinAddr())
		}
	}
	return list
}

// Learn takes etcd's present addresses, our own member first.
func (s *Settings) Learn(urls []string) bool {
	slices.Sort(urls)
	if i := slices.Index(urls, s.ClientURL()); i > 0 {
		urls[0], urls[i] = urls[i], urls[0]
	}
	s.urlsMu.Lock()
	defer s.urlsMu.Unlock()
	if slices.Equal(urls, s.URLs) {
		return false
	}
	s.URLs = urls
	return true
}

// EtcdConfig is how this node reaches etcd.
func (s *Settings) EtcdConfig(state string) etcd.Config {
	pki := filepath.Join(state, PKIDir)
	cfg := etcd.Config{Endpoints: s.EtcdURLs(), Cluster: s.Cluster, Node: s.Name, Guard: filepath.Join(state, GuardFile),
		CA: s.CA, Cert: s.Cert, Key: s.Key, Ties: etcd.TieDir(filepath.Join(state, TiesDir))}
	if s.Embedded {
		cfg.CA, cfg.Cert, cfg.Key = filepath.Join(pki, "ca.pem"), filepath.Join(pki, HostPair+".pem"), filepath.Join(pki, HostPair+".key")
	}
	return cfg
}

// Share writes down how replicas reach etcd, in a directory that they can read in their sandbox. They get a copy of the
// key for an external etcd, but never the host's own: see RenewVMKeys.
func (s *Settings) Share(state string) error {
	cfg := s.EtcdConfig(state)
	copied := []struct {
		path *string
		name string
	}{{&cfg.CA, "ca.pem"}, {&cfg.Cert, HostPair + ".pem"}, {&cfg.Key, HostPair + ".key"}}
	if s.Embedded {
		copied, cfg.Cert, cfg.Key = copied[:1], "", ""
		stale := etcd.KeyPair(filepath.Join(state, arbiterDir, HostPair)) // up to release 0.11, it reached the claims of all VMs
		if err := errors.Join(os.RemoveAll(stale.Cert()), os.RemoveAll(stale.Key())); err != nil {
			return err
		}
	}
	for _, f := range copied {
		if *f.path == "" {
			continue
		}
		b, err := certs.ReadFile(*f.path)
		if err != nil {
			return err
		}
		*f.path = filepath.Join(state, arbiterDir, f.name)
		if err := etcd.WriteFile(*f.path, b, sharedMode); err != nil {
			return err
		}
	}
	b, err := json.MarshalIndent(cfg, "", "  ")
	if err != nil {
		return err
	}
	return etcd.WriteFile(filepath.Join(state, EtcdFile), append(b, '\n'), sharedMode)
}

// sharedMode is of files that the group of their folder may read: see account.
const sharedMode = 0o640

// ServerConfig is the member that runs in this daemon.
func (s *Settings) ServerConfig(state string) etcd.ServerConfig {
	pki := filepath.Join(state, PKIDir)
	return etcd.ServerConfig{Name: s.Name, Dir: filepath.Join(state, EtcdDir), Client: s.ClientURL(), Peer: s.PeerURL(),
		CA: filepath.Join(pki, "ca.pem"), Cert: filepath.Join(pki, HostPair+".pem"), Key: filepath.Join(pki, HostPair+".key"),
		Cluster: s.Cluster, Members: s.Members, Joins: s.Joins, NoSync: testhook.NoSync, Sparing: s.Witness, Log: filepath.Join(state, etcdLog)}
}

// Record is this node's entry in the registry.
func (s *Settings) Record() client.Node {
	n := client.Node{Name: s.Name, Address: s.Address, Domain: s.Domain, Labels: s.Labels, Witness: s.Witness, Joined: time.Now().UTC(), Release: client.Release(release.Current)}
	if !s.Witness {
		n.Join = s.JoinAddr()
	}
	return n
}

// Check validates what an operator gave.
func (s *Settings) Check() error {
	if !etcd.ValidName(s.Name) {
		return fmt.Errorf("%.80q is not a valid node name: use at most 63 letters, digits, '-', '_' and '.'", s.Name)
	}
	if ip := net.ParseIP(s.Address); ip == nil || ip.IsUnspecified() {
		return fmt.Errorf("address %.80q: give an IP address of this host that the other hosts can reach", s.Address)
	}
	if s.Port < 1 || s.Port > 65533 {
		return fmt.Errorf("port %d: choose 1 to 65533", s.Port)
	}
	return cmp.Or(vmspec.CheckValues("--domain", []string{s.Domain}, nil, vmspec.MaxName),
		vmspec.CheckValues("--label", s.Labels, nil, vmspec.MaxName), vmspec.CheckValues("--etcd", s.URLs, nil, vmspec.MaxValue))
}

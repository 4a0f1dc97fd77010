// SPDX-License-Identifier: Apache-2.0

// Package keyring keeps this machine's own key, and the keys of the machines that have shared a cluster with it.
//
// Certificates come from the cluster's CA, and replacing a certificate needs a quorum, which in turn needs certificates. The
// machine keys depend on neither. As with SSH, each machine makes its own key and the others pin it. A key lasts until its
// machine is removed or joins with a token again, so it survives rotations, and also cluster leave and cluster init. A key
// authorizes only the peer query, and the request for a certificate with which a machine returns to its cluster.
//
// # Why does each machine have a key beside its certificate?
//
// A rotation replaces certificates in order to shut somebody out, and needs the records for that. A machine that was
// away looks the same as one that was shut out, so only something that no rotation touches can tell them apart. The
// price is that a stolen key must be revoked, and does not expire.
package keyring

import (
	"crypto/ed25519"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync"

	"tandem/client"
	"tandem/internal/cluster/fork/splitbrain"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/registry"
)

// file is in STATE. The key and the rest of the State are in one file, so that a restore can't separate them.
const file = "machine.json"

// keptRemoved bounds the list of machines that were removed.
const keptRemoved = 16

// Keyring holds this machine's State, and stores it in file.
type Keyring struct {
	local *local.Host

	mu    sync.Mutex
	state State
	key   ed25519.PrivateKey
	saved bool
}

// State is what a machine knows without etcd.
type State struct {
	Seed     []byte             `json:"seed"` // of its private key
	Machines []Machine          `json:"machines,omitempty"`
	History  splitbrain.History `json:"history"`
	Member   uint64             `json:"member,omitempty"` // as in splitbrain.PeerState
	Seats    []splitbrain.Seat  `json:"seats,omitempty"`
	CA       string             `json:"ca,omitempty"`    // the fingerprint of the last CA whose number it knows
	Round    int                `json:"round,omitempty"` // the number of that CA
	Out      bool               `json:"out,omitempty"`   // it has heard that it was removed
	News     string             `json:"news,omitempty"`  // an event that is yet to be recorded
}

// Machine is another machine. Its Key is empty while it runs a release before 0.10.
type Machine struct {
	client.Machine
	Cluster string   `json:"cluster"`           // in which it was last seen
	Origins []string `json:"origins,omitempty"` // the clusters that Cluster was recovered from
	Removed bool     `json:"removed,omitempty"`
}

// New returns a Keyring with a new key. Load replaces that key if it finds a stored one.
func New(lh *local.Host) *Keyring {
	seed := newSeed()
	return &Keyring{local: lh, state: State{Seed: seed}, key: ed25519.NewKeyFromSeed(seed)}
}

func newSeed() []byte {
	seed := make([]byte, ed25519.SeedSize)
	_, _ = rand.Read(seed) // it never fails
	return seed
}

func (k *Keyring) path() string { return filepath.Join(k.local.State, file) }

// Load reads the file, if there is one. Otherwise the first Change makes it.
func (k *Keyring) Load() error {
	b, err := os.ReadFile(k.path())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.state = State{}
	if err == nil {
		err = json.Unmarshal(b, &k.state)
	}
	if err == nil && len(k.state.Seed) != ed25519.SeedSize {
		err = errors.New("it has no key")
	}
	if err != nil {
		return fmt.Errorf("%s can't be read (%w): restore the file, or remove it, and this machine makes a new key", k.path(), err)
	}
	k.key, k.saved = ed25519.NewKeyFromSeed(k.state.Seed), true
	return nil
}

// Reset gives this machine a new key, and forgets all others. The old key may have been revoked.
func (k *Keyring) Reset() error { return k.Change(func(s *State) { *s = State{Seed: newSeed()} }) }

// State returns what the file has. The caller must not change its lists.
func (k *Keyring) State() State {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.state
}

// Change edits the file. change must replace a list instead of writing into it.
func (k *Keyring) Change(change func(*State)) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	next := k.state
	change(&next)
	if k.saved && reflect.DeepEqual(next, k.state) {
		return nil
	}
	if err := local.SaveJSON(k.path(), next); err != nil {
		return err
	}
	k.state, k.key, k.saved = next, ed25519.NewKeyFromSeed(next.Seed), true
	return nil
}

func (k *Keyring) private() ed25519.PrivateKey {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.key
}

// Public returns this machine's public key.
func (k *Keyring) Public() string {
	return hex.EncodeToString(k.private().Public().(ed25519.PublicKey))
}

// Find returns the machine that has a key.
func (s State) Find(key string) (_ Machine, known bool) {
	at := slices.IndexFunc(s.Machines, func(m Machine) bool { return key != "" && m.Key == key })
	if at < 0 {
		return Machine{}, false
	}
	return s.Machines[at], true
}

// MachineOf describes a member of the cluster.
func MachineOf(h client.Node) client.Machine {
	return client.Machine{Name: h.Name, Address: h.Address, Join: h.Join, Witness: h.Witness, Key: h.MachineKey}
}

// Learn brings the list of machines up to date with a cluster's current records. self is this machine's name there.
func (s *State) Learn(records *registry.Snapshot, self string) {
	var list, removed []Machine
	history := HistoryOf(records)
	for _, h := range records.Nodes {
		if h.Name != self {
			list = append(list, Machine{Machine: MachineOf(h), Cluster: history.Cluster, Origins: history.Origins})
		}
	}
	for _, m := range s.Machines {
		_, replaced := records.Node(m.Name)
		origin := slices.IndexFunc(records.Origins, func(o client.Origin) bool { return o.Cluster == m.Cluster })
		droppedFromOrigin := origin >= 0 && (replaced || !Lists(records.Origins[origin], m.Key))
		switch {
		case m.Key == "" || slices.ContainsFunc(records.Nodes, func(h client.Node) bool { return h.MachineKey == m.Key }):
		case replaced && !m.Removed && m.Cluster == records.Identity.ID: // the machine has made a new key; the old key is not revoked, because a restore may bring it back
		case m.Removed || m.Cluster == records.Identity.ID || droppedFromOrigin:
			m.Removed = true
			removed = append(removed, m)
		default: // it is in a cluster that this machine has left, and that may still be recovered
			list = append(list, m)
		}
	}
	s.Machines = append(list, removed[:min(len(removed), keptRemoved)]...)
}

// Lists reports whether an old cluster had a machine with a key.
func Lists(o client.Origin, key string) bool {
	return slices.ContainsFunc(o.Machines, func(m client.Machine) bool { return m.Key == key })
}

// HistoryOf returns the history of some records.
func HistoryOf(s *registry.Snapshot) splitbrain.History {
	h := splitbrain.History{Cluster: s.Identity.ID, Decided: s.Identity.Confirmed, Generation: s.Identity.Generation, By: s.Identity.By}
	for _, o := range s.Origins {
		h.Origins = append(h.Origins, o.Cluster)
		if o.At.After(h.Decided) {
			h.Decided = o.At
		}
	}
	return h
}

func voucherText(cluster string) []byte { return []byte("tandem: a backup of the cluster " + cluster) }

// Vouch returns the client.Origin.Voucher for a backup of a cluster.
func (k *Keyring) Vouch(cluster string) []byte {
	return ed25519.Sign(k.private(), voucherText(cluster))
}

// IsVouched reports whether a voucher for a cluster comes from this machine, or from one that it still trusts.
func (k *Keyring) IsVouched(cluster string, voucher []byte) bool {
	signed := func(key string) bool {
		public, _ := hex.DecodeString(key) // a malformed key fails the check of its length
		return len(public) == ed25519.PublicKeySize && ed25519.Verify(public, voucherText(cluster), voucher)
	}
	return signed(k.Public()) || slices.ContainsFunc(k.State().Machines, func(m Machine) bool { return !m.Removed && signed(m.Key) })
}

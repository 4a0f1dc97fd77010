// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"slices"
	"time"

	"tandem/etcd"
	"tandem/host/certs"
	"tandem/host/control"
	"tandem/registry"
)

// CertificateInfo is a certificate for people.
type CertificateInfo struct {
	Name  string    `json:"name,omitempty"` // of a host; empty: the cluster's CA
	Until time.Time `json:"until"`
	State string    `json:"state"`
	Under bool      `json:"rotating,omitempty"` // a new CA takes its place
}

func (n *Node) getCertificates(r *http.Request) (any, error) {
	_, s, err := n.look(r.Context())
	if err != nil {
		return nil, err
	}
	return n.certificateInfos(s)
}

// certificateInfos describes the certificates by one look.
func (n *Node) certificateInfos(s *registry.Snapshot) ([]CertificateInfo, error) {
	cas, err := certs.Parse(s.Trust.CA)
	if err != nil {
		return nil, fmt.Errorf("the cluster's CA: %w", err)
	}
	ca := CertificateInfo{Until: cas[0].NotAfter.UTC(), State: "good"}
	if ca.Under = len(cas) > 1; ca.Under {
		ca.State = "new; the previous CA is trusted until all hosts have new certificates"
	}
	list := []CertificateInfo{ca}
	issuer, _ := certs.Fingerprint(s.Trust.CA)
	heard := n.behind(s, func(registry.Certificate) bool { return true })
	for _, h := range s.Nodes {
		i := CertificateInfo{Name: h.Name, Until: time.Unix(h.Certificate.Until, 0).UTC(), State: "good"}
		switch {
		case !slices.Contains(heard, h.Name):
			i.State = "unreachable; the host is updated when it returns"
		case h.Certificate.Issuer == "":
			i.State, i.Under = "unknown; the daemon has just joined, or runs an older version", true
		case h.Certificate.Issuer != issuer:
			i.State, i.Under = "issued by the previous CA", true
		case h.Certificate.Trusts != digest(s.Trust.CA):
			i.State, i.Under = "good; the host's etcd is restarting to drop the previous CA", true
		}
		list = append(list, i)
	}
	return list, nil
}

func (n *Node) postRotate(r *http.Request) (any, error) {
	c, s, err := n.look(r.Context())
	if err != nil {
		return nil, err
	}
	return struct{}{}, n.rotate(r.Context(), c, s)
}

// deleteNode takes a node out of the cluster for good. Its certificate is worth nothing to
// other daemons from then on, and to etcd once that goes by a new CA. One whose key was
// stolen may be heard: that is why it goes.
func (n *Node) deleteNode(r *http.Request) (any, error) {
	c, s, err := n.look(r.Context())
	if err != nil {
		return nil, err
	}
	name := r.PathValue("name")
	_, up := s.Alive[name]
	revoke := r.URL.Query().Get("revoke") == "yes"
	switch {
	case up && !revoke:
		return nil, refuse("%s is still online: evacuate it and stop its daemon first", name)
	case name == n.set.Name:
		return nil, refuse("%s is this host, which cannot remove itself: run the command on another host", name)
	}
	vm := runsOn(s, name)
	if vm != "" {
		switch h, _ := s.Node(name); {
		case up:
			return nil, refuse("a copy of %s runs on %s: run tandem cluster evacuate %s --force and wait until it is empty, or switch that host off and run tandem cluster dead %s", vm, name, name, name)
		case h.Dead == "":
			return nil, refuse("a copy of %s may still run on %s: switch that host off, run tandem cluster dead %s, and try again", vm, name, name)
		}
	}
	if r.URL.Query().Get("force") != "yes" {
		if err := n.checkRemoval(r.Context(), name); err != nil {
			return nil, err
		}
	}
	if vm != "" {
		if err := n.bury(r.Context(), c, s, name); err != nil {
			return nil, err
		}
	}
	var members []etcd.Member
	if n.set.Embedded {
		if members, err = c.Members(r.Context()); err != nil {
			return nil, err
		}
	}
	i := slices.IndexFunc(members, func(m etcd.Member) bool { return m.Name == name })
	// The record goes first: a member without one can't come back. If we end between the two,
	// who asks again removes the member.
	if _, ok := s.Node(name); ok {
		if err = n.rotate(r.Context(), c, s, name); errors.Is(err, certs.ErrLast) && !revoke {
			err = c.SaveTrust(r.Context(), s, s.Trust, name)
		}
	} else if i < 0 {
		err = missing("node", name)
	}
	if err == nil && i >= 0 {
		if err = n.dismiss(r.Context(), members[i].ID); err != nil {
			err = fmt.Errorf("%s was removed from the cluster, but is still a member of etcd: run the command again: %w", name, err)
		}
	}
	return struct{}{}, err
}

// runsOn names a VM of which a copy is on a host by all that is known, or none.
func runsOn(s *registry.Snapshot, host string) string {
	for _, v := range s.VMs {
		if s.Copies[v.Name][host].Alive || s.Claims[v.Name].Node == host && s.Copies[v.Name][host].Token == "" {
			return v.Name
		}
	}
	return ""
}

// bury writes down that the copies of a host have ended which will not say so itself any more: an
// operator has vouched for it.
func (n *Node) bury(ctx context.Context, c *etcd.Client, s *registry.Snapshot, host string) error {
	for _, v := range s.VMs {
		is, cl := s.Copies[v.Name][host], s.Claims[v.Name]
		if cl.Node == host && is.Token != cl.Owner { // it had no time to report
			is = registry.Copy{Token: cl.Owner, Role: rolePrimary, Epoch: cl.Epoch, Alive: true}
		}
		if !is.Alive {
			continue
		}
		is.Alive, is.End, is.Why = false, control.EndKilled, "the host was declared dead and removed"
		if err := c.SaveCopy(ctx, v.Name, host, is); err != nil {
			return err
		}
		n.event(ctx, c, v.Name, "process", is.Epoch, "the copy that ran on %s ended with that host", host)
	}
	return nil
}

// dismissTime is how long etcd may refuse to lose a member: it wants to have heard all of
// them for five seconds.
const dismissTime = 30 * time.Second

// dismiss takes a member out of etcd, over whichever connection we have by then.
func (n *Node) dismiss(ctx context.Context, id uint64) error {
	ctx, cancel := context.WithTimeout(ctx, dismissTime)
	defer cancel()
	return insist(ctx, func(error) bool { return true }, func() error {
		c, err := n.connected()
		if err != nil {
			return err
		}
		return c.RemoveMember(ctx, id)
	})
}

// kept is what keep writes down first: a crash must not leave a certificate without its key.
type kept struct {
	Admission admission `json:"admission"`
	Key       []byte    `json:"key"`
}

// resume ends what a crash has left of keep.
func (n *Node) resume(s *settings) error {
	n.renewing.Lock()
	defer n.renewing.Unlock()
	b, err := os.ReadFile(n.pki(keptFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var k kept
	if err == nil {
		err = json.Unmarshal(b, &k)
	}
	if err != nil {
		return fmt.Errorf("the host's new certificate: %w", err)
	}
	return n.keep(s, k.Admission, k.Key)
}

// keep writes what the admission brought to our own disk.
func (n *Node) keep(s *settings, a admission, key []byte) error {
	if err := errors.Join(os.MkdirAll(n.pki(""), 0o700), saveJSON(n.pki(keptFile), kept{a, key})); err != nil {
		return err
	}
	// While a certificate and its key are not of each other handshakes fail, and are tried again.
	files := []struct {
		name string
		data []byte
		use  *string
	}{
		{caKeyFile, a.CAKey, nil}, {"ca.pem", a.CA, nil}, {hostPair + ".key", key, nil}, {hostPair + ".pem", a.Cert, nil},
		{"etcd-ca.pem", a.EtcdCA, &s.CA}, {"etcd.pem", a.EtcdCert, &s.Cert}, {"etcd.key", a.EtcdKey, &s.Key},
	}
	for _, f := range files {
		if len(f.data) == 0 {
			continue
		}
		path := n.pki(f.name)
		if err := etcd.WriteFile(path, f.data, 0o600); err != nil {
			return err
		}
		if f.use != nil {
			*f.use = path
		}
	}
	return os.Remove(n.pki(keptFile))
}

// SPDX-License-Identifier: Apache-2.0

package peerquery

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"net/http/httptest"
	"strings"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/fork/splitbrain"
	"tandem/internal/cluster/node/keyring"
	"tandem/internal/cluster/node/recordstest"
)

// Only a machine that is still in the cluster learns its members and gets a certificate. One that was removed learns only that.
func TestWhoLearnsWhat(t *testing.T) {
	lh, rc := recordstest.Host(t, "a")
	ring := keyring.New(lh)
	own := splitbrain.PeerState{Name: "a", History: splitbrain.History{Cluster: "ours"}, Seats: []splitbrain.Seat{{ID: 1}}, VMs: []splitbrain.VM{{Name: "db", Owner: "token", Wanted: true}}}
	c := New(lh, rc, ring, func() splitbrain.PeerState { return own })
	ours, successor := splitbrain.History{Cluster: "ours"}, splitbrain.History{Cluster: "next", Origins: []string{"ours"}}
	for name, test := range map[string]struct {
		known   keyring.Machine
		history splitbrain.History
		voucher []byte
		want    verdict
	}{
		"a member":                         {keyring.Machine{Cluster: "ours"}, ours, nil, known},
		"a member that has recovered":      {keyring.Machine{Cluster: "ours"}, successor, nil, known},
		"a removed one":                    {keyring.Machine{Cluster: "ours", Removed: true}, ours, nil, removed},
		"a removed one that has recovered": {keyring.Machine{Cluster: "ours", Removed: true}, successor, nil, refused},
		"one of an earlier cluster":        {keyring.Machine{Cluster: "left"}, ours, nil, ""},
		"an unknown one":                   {keyring.Machine{}, ours, nil, ""},
		"one with a backup":                {keyring.Machine{}, successor, ring.Vouch("ours"), stranger},
		"one with a forged backup":         {keyring.Machine{}, successor, keyring.New(lh).Vouch("ours"), ""},
	} {
		theirs := keyring.New(lh)
		test.known.Machine = client.Machine{Name: "b", Key: theirs.Public()}
		conf, err := theirs.TLS()
		if err != nil || ring.Change(func(s *keyring.State) { s.Machines = []keyring.Machine{test.known} }) != nil {
			t.Fatal(err)
		}
		leaf, _ := x509.ParseCertificate(conf.Certificates[0].Certificate[0])
		body, _ := json.Marshal(call{splitbrain.PeerState{Name: "b", History: test.history}, map[string][]byte{"ours": test.voucher}})
		r := httptest.NewRequest("POST", "/", strings.NewReader(string(body)))
		r.TLS = &tls.ConnectionState{PeerCertificates: []*x509.Certificate{leaf}}
		got, _ := c.Answer(r)
		a, _ := got.(answer)
		_, refusal := c.Admitted(r)
		text, _ := json.Marshal(a)
		isMember := test.want == known
		if a.Verdict != test.want || (refusal == nil) != isMember || strings.Contains(string(text), "token") != isMember || (a.PeerState.Name != "") != (isMember || test.want == stranger) {
			t.Errorf("%s: %s, and for a certificate: %v", name, text, refusal)
		}
	}
}

// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/certs"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/registry"
)

func idsOf(found []condition.Finding) string {
	var ids []string
	for _, c := range condition.List("", found) {
		ids = append(ids, c.ID)
	}
	return strings.Join(ids, ", ")
}

// The CA is a warning in its last half year.
func TestCAExpires(t *testing.T) {
	ca, err := certs.NewCA("test")
	if err != nil {
		t.Fatal(err)
	}
	list, _ := certs.Parse(ca.CertPEM)
	s := &registry.Snapshot{Trust: registry.Trust{CA: ca.CertPEM}}
	for left, want := range map[time.Duration]string{181 * day: "", 179 * day: "ca-expiring", -day: "ca-expiring"} {
		if got := idsOf(SurveyOf(s, list[0].NotAfter.Add(-left)).expiryRules()); got != want {
			t.Errorf("with %v left: %q", left, got)
		}
	}
}

// A certificate is a warning only if a machine that could renew it has not done so for a while.
func TestCertificateExpires(t *testing.T) {
	const id = "certificate-expiring:a"
	for name, c := range map[string]struct {
		left      time.Duration
		up, noted bool
		want      string
	}{
		"the renewal is just due": {29 * day, true, false, ""},
		"it is overdue":           {22 * day, true, false, id},
		"the machine is off":      {22 * day, false, false, ""},
		"it went off after that":  {22 * day, false, true, id},
	} {
		until := noon.Add(c.left)
		s := &registry.Snapshot{Nodes: []client.Node{{Name: "a", Certificate: client.Certificate{Until: until.Unix(), Renew: until.Add(-30 * day).Unix()}}}}
		if c.up {
			s.Alive = map[string]registry.Alive{"a": {}}
		}
		if c.noted {
			s.Noted.Since = map[string]time.Time{id: noon}
		}
		if got := idsOf(SurveyOf(s, noon).expiryRules()); got != c.want {
			t.Errorf("%s: %q", name, got)
		}
	}
}

// Only a token that was made to last, and has no successor, is a warning in its last week. Its end is no all-clear.
func TestTokenExpires(t *testing.T) {
	token := func(name string, life, left time.Duration) client.APIToken {
		return client.APIToken{Name: name, Made: noon.Add(left - life), Expires: noon.Add(left)}
	}
	records := &registry.Snapshot{Tokens: map[string]client.APIToken{
		"soon": token("grafana", 30*day, 6*day), "later": token("alice", 365*day, 8*day), "short": token("job", 7*day, day),
		"old": token("tofu", 365*day, day), "new": token("tofu", 365*day, 364*day), "never": {Name: "bob", Made: noon}}}
	found := SurveyOf(records, noon).expiryRules()
	if got := idsOf(found); got != "token-expiring:soon" {
		t.Errorf("the conditions are %q", got)
	}
	s := newScene()
	s.Conditions = condition.List("", found)
	if got := s.title(); got != "the API token grafana expires on "+date(noon.Add(6*day)) {
		t.Errorf("it begins with %q", got)
	}
	s.Conditions = nil
	if got := s.title(); got != "the API token soon was replaced or revoked, or has expired" {
		t.Errorf("it ends with %q", got)
	}
}

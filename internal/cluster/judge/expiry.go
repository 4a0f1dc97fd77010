// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"maps"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/base/certs"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/registry"
)

const (
	day = 24 * time.Hour
	// caNotice is also when tandem doctor begins to warn.
	caNotice    = 180 * day
	tokenNotice = 7 * day
	// A token with a shorter life than lastingToken was made for one job, and is meant to expire.
	lastingToken = 30 * day
)

// expiryRules find the certificates and tokens that will soon expire.
func (sv Survey) expiryRules() []condition.Finding {
	return slices.Concat(sv.caRule(), sv.certificateRule(), sv.tokenRule())
}

func (sv Survey) caRule() []condition.Finding {
	cas, err := certs.Parse(sv.snapshot.Trust.CA)
	if err != nil || len(cas) == 0 || cas[0].NotAfter.Sub(sv.now) > caNotice {
		return nil
	}
	return []condition.Finding{{Kind: condition.CAExpiring, Summary: "the cluster's CA expires on " + date(cas[0].NotAfter),
		Evidence: "from " + date(cas[0].NotAfter.Add(-registry.CAReplacement)) + " on, the cluster replaces it as soon as all machines are up"}}
}

// certificateRule finds the machines whose renewal is long overdue. A machine that is down can't renew, and catches up when it
// returns, so it keeps its last state.
func (sv Survey) certificateRule() (list []condition.Finding) {
	for _, h := range sv.nodes {
		c := h.Certificate
		if c.Renew == 0 {
			continue
		}
		overdue := sv.now.Unix() > c.Renew+(c.Until-c.Renew)/4
		if overdue && (sv.Node(h).State == client.Up || sv.hadCondition(condition.CertificateExpiring, h.Name)) {
			list = append(list, condition.Finding{Kind: condition.CertificateExpiring, Subject: h.Name,
				Summary:  "the certificate of " + h.Name + " expires on " + date(time.Unix(c.Until, 0)),
				Evidence: "its daemon should have renewed it on " + date(time.Unix(c.Renew, 0))})
		}
	}
	return list
}

// tokenRule finds the long-lived API tokens that expire soon and have no successor with the same name.
func (sv Survey) tokenRule() (list []condition.Finding) {
	tokens := slices.Collect(maps.Values(sv.snapshot.Tokens))
	for _, id := range slices.Sorted(maps.Keys(sv.snapshot.Tokens)) {
		t := sv.snapshot.Tokens[id]
		if t.Expires.IsZero() || t.Expires.Sub(t.Made) < lastingToken || t.Expires.Sub(sv.now) > tokenNotice {
			continue
		}
		replaces := func(next client.APIToken) bool {
			return next.Name == t.Name && (next.Expires.IsZero() || next.Expires.After(t.Expires))
		}
		if !slices.ContainsFunc(tokens, replaces) {
			list = append(list, condition.Finding{Kind: condition.TokenExpiring, Subject: id, Summary: "the API token " + t.Name + " expires on " + date(t.Expires)})
		}
	}
	return list
}

func date(t time.Time) string { return t.UTC().Format(time.DateOnly) }

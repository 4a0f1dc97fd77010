// SPDX-License-Identifier: Apache-2.0

package member

import (
	"context"
	"fmt"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/base/certs"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/registry"
)

// Certificates says when the certificates of the hosts expire.
func (ro *Rotation) Certificates(ctx context.Context) ([]client.CertificateInfo, error) {
	_, s, err := ro.records.Load(ctx)
	if err != nil {
		return nil, err
	}
	return ro.certificateInfos(s)
}

// certificateInfos describes the certificates in the records.
func (ro *Rotation) certificateInfos(s *registry.Snapshot) ([]client.CertificateInfo, error) {
	cas, err := certs.Parse(s.Trust.CA)
	if err != nil {
		return nil, fmt.Errorf("the cluster's CA: %w", err)
	}
	ca := client.CertificateInfo{Until: cas[0].NotAfter.UTC(), State: "good"}
	ca.Under = len(cas) > 1
	if ca.Under {
		ca.State = "new; the previous CA is trusted until all hosts have new certificates"
	}
	list := []client.CertificateInfo{ca}
	issuer, _ := certs.Fingerprint(s.Trust.CA)
	heard := ro.records.UpHostsWhere(s, func(client.Certificate) bool { return true })
	for _, h := range s.Nodes {
		i := client.CertificateInfo{Name: h.Name, Until: time.Unix(h.Certificate.Until, 0).UTC(), State: "good"}
		switch {
		case !slices.Contains(heard, h.Name):
			i.State = "unreachable; the host is updated when it returns"
		case h.Certificate.Issuer == "":
			i.State, i.Under = "unknown; the daemon has not reported its certificate yet", true
		case h.Certificate.Issuer != issuer:
			i.State, i.Under = "issued by the previous CA", true
		case h.Certificate.Trusts != records.Digest(s.Trust.CA):
			i.State, i.Under = "good; the host's etcd is restarting to drop the previous CA", true
		}
		list = append(list, i)
	}
	return list, nil
}

// StartRotation gives the cluster a new CA.
func (ro *Rotation) StartRotation(ctx context.Context) (struct{}, error) {
	c, s, err := ro.records.Load(ctx)
	if err != nil {
		return struct{}{}, err
	}
	return struct{}{}, ro.Rotate(ctx, c, s)
}

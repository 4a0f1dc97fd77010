// SPDX-License-Identifier: Apache-2.0

package hosts

import (
	"cmp"
	"context"

	"tandem/client"
	"tandem/internal/cluster/api"
)

// Options returns the settings of the cluster.
func (hs *Hosts) Options(ctx context.Context) (client.ClusterOptions, error) {
	s, err := hs.records.Current(ctx)
	if err != nil {
		return client.ClusterOptions{}, err
	}
	return s.Options, nil
}

// ChangeOptions changes the settings of the cluster.
func (hs *Hosts) ChangeOptions(ctx context.Context, q client.OptionsChange) (client.ClusterOptions, error) {
	c, s, err := hs.records.Load(ctx)
	if err != nil {
		return client.ClusterOptions{}, err
	}
	o := s.Options
	o.TieBreaker, o.MeteredWitness = *cmp.Or(q.TieBreaker, &o.TieBreaker), *cmp.Or(q.MeteredWitness, &o.MeteredWitness)
	if o != (client.ClusterOptions{}) && !hs.records.Settings().Embedded {
		return o, api.Refuse("this cluster uses an external etcd, so it needs neither a witness nor a tie-breaker")
	}
	return o, c.SaveOptions(ctx, s, o)
}

// SPDX-License-Identifier: Apache-2.0

package status

import (
	"context"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/judge"
)

// AcceptUnknown records that an operator accepts the answers of a VM that stay unknown, and returns them.
func (rp *Reporter) AcceptUnknown(ctx context.Context, name string) ([]client.Answer, error) {
	c, s, v, err := rp.records.LoadVM(ctx, name)
	if err != nil {
		return nil, err
	}
	i, err := rp.describe(s, v)
	if err != nil {
		return nil, err
	}
	proof, accepted := judge.Accept(s.Proof(v), &i)
	if len(accepted) == 0 {
		return nil, api.Refuse("no answer of %s stays unknown, so there is nothing to accept: tandem ft status %[1]s shows its answers", name)
	}
	if err := c.SaveProof(ctx, s, name, &proof); err != nil {
		return nil, err
	}
	for _, a := range accepted {
		rp.records.RecordRequestFor(ctx, c, name, client.Event{Text: "accept that " + a.Detail})
	}
	return accepted, nil
}

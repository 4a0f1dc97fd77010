// SPDX-License-Identifier: Apache-2.0

package status

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/controller"
	"tandem/internal/cluster/registry"
)

// goals are what a client can wait for. A VM that does not exist meets only client.UntilGone.
var goals = map[client.Until]func(registry.VMInfo) bool{
	client.UntilFilled: func(v registry.VMInfo) bool { return v.Filling == nil },
	client.UntilRunning: func(v registry.VMInfo) bool {
		return v.Power && v.Primary != nil && v.Primary.State == cluster.Running.String()
	},
	client.UntilProtected: func(v registry.VMInfo) bool { return v.Power && v.Protected && v.BackupsReady >= v.BackupsWanted },
	client.UntilPaired:    func(v registry.VMInfo) bool { return v.Power && v.Paired && v.BackupsReady >= v.BackupsWanted },
	client.UntilOff:       registry.VMInfo.Off,
	client.UntilGone:      func(registry.VMInfo) bool { return false },
}

// Await returns a VM as soon as it reaches the goal in the query. It keeps waiting while etcd does not answer.
func (rp *Reporter) Await(ctx context.Context, name string, query url.Values) (any, error) {
	until := client.Until(query.Get("for"))
	if goals[until] == nil {
		return nil, api.Refuse("for=%.40s: choose filled, running, protected, paired, off or gone", until)
	}
	limit, err := api.WaitTime(query)
	if err != nil {
		return nil, err
	}
	ctx, cancel := api.While(ctx)
	defer cancel()
	changed, stop := controller.Listen(&rp.records.Changed)
	defer stop()
	end := time.Now().Add(limit)
	for {
		answer, final, err := rp.check(ctx, name, until)
		if final || !time.Now().Before(end) {
			return answer, err
		}
		select {
		case <-ctx.Done():
			return answer, err
		case <-changed:
		case <-time.After(min(time.Until(end), time.Second)):
		}
	}
}

// check returns what Await would return now, and whether there is no point in waiting longer.
func (rp *Reporter) check(ctx context.Context, name string, until client.Until) (answer any, final bool, err error) {
	v, err := rp.VM(ctx, name)
	fillingFailed := v.Filling != nil && v.Filling.Over != ""
	switch {
	case client.Missing(err) && until == client.UntilGone:
		return struct{}{}, true, nil
	case err != nil:
		return nil, client.Missing(err), err
	case goals[until](v):
		return v, true, nil
	case fillingFailed && until == client.UntilFilled, fillingFailed && !v.Filling.Intact && until != client.UntilGone:
		return nil, true, client.Failure{Code: http.StatusConflict, Reason: client.FillingFailed, Err: fmt.Errorf("%s: %s", v.Name, v.Detail)}
	}
	err = fmt.Errorf("%s is not %s yet (%s): tandem events %s shows what has happened", v.Name, until, client.Joined(v.Status, v.Detail), v.Name)
	return nil, false, client.Failure{Code: http.StatusConflict, Reason: client.NotYet, Err: err}
}

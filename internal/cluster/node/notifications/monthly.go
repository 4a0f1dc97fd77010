// SPDX-License-Identifier: Apache-2.0

package notifications

import (
	"context"
	"net/url"
	"time"

	"tandem/internal/cluster/availability"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/report"
	"tandem/internal/cluster/notify"
)

// listedInMessage is how many outages and pauses of each VM a monthly report lists.
const listedInMessage = 10

// NewReports returns the pass that writes last month's report for the targets that want it. The first machine to store it wins.
func (nt *Notifier) NewReports(outages *report.Recorder) func(context.Context, *etcd.Client) error {
	return func(ctx context.Context, c *etcd.Client) error {
		if !outages.KnowsTime() { // a month in the future would count as reported
			return nil
		}
		now := outages.Present()
		month := now.AddDate(0, 0, -now.Day()).Format("2006-01")
		if l, err := c.Ledger(ctx); err != nil || len(l.AwaitReport(month)) == 0 {
			return err
		}
		r, err := outages.Report(ctx, url.Values{"month": {month}})
		if err == nil {
			err = nt.editLedger(ctx, func(l *notify.Ledger) error {
				l.Report(nt.records.Self(), month, availability.Text(r, listedInMessage), time.Now())
				return nil
			})
		}
		return err
	}
}

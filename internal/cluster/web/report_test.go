// SPDX-License-Identifier: Apache-2.0

package web

import (
	"net/http"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/availability"
)

// report has a long outage of web on the 4th, a short one on the 9th, a failover, and a weekend in which it was off.
func (*fake) report(r *http.Request) (any, error) {
	if r.URL.Query().Get("month") == "2999-01" {
		return nil, api.Refuse("the month 2999-01 has not begun")
	}
	from := time.Date(2026, 4, 1, 0, 0, 0, 0, time.UTC)
	at := func(day, seconds availability.Millis) availability.Millis {
		return availability.MillisOf(from) + (day-1)*availability.OneDay + seconds*availability.Second
	}
	record := availability.RecordOf(availability.Day{}, nil, availability.Account{
		Spans: availability.Timeline{}.Merge(availability.Span{From: at(1, 0), To: at(31, 0), State: client.StateServed, Protected: true},
			availability.Span{From: at(4, 3600), To: at(4, 4800), State: client.StateDown, Weight: availability.Seen, Cause: client.CauseCopiesLost},
			availability.Span{From: at(9, 50000), To: at(9, 50042), State: client.StateDown, Weight: availability.Seen, Cause: "check-failing"},
			availability.Span{From: at(18, 0), To: at(20, 0), State: client.StateOff, Weight: availability.Seen}),
		Pauses: []availability.Pause{{At: at(12, 777), Kind: client.PauseFailover, Host: "<i>host2</i>", Epoch: 3, Length: 341},
			{At: at(13, 0), Kind: client.PauseFailover, Host: "host1", Epoch: 4, Length: 20, Test: true}}})
	to := from.AddDate(0, 1, 0)
	return client.Report{From: from, To: to, VMs: []client.Availability{record.Report("web", from, to, false), availability.Record{}.Report("<b>old</b>", from, to, false)}}, nil
}

// reports shows a bar of days in the overview, and a month's outages on a page that prints without the controls.
func reports(t *testing.T, b *browser) {
	f := newFake(t)
	b.Size(1180, 900, "light")
	b.Ask("Page.navigate", object{"url": f.srv.URL + "/"}, nil)
	b.Until("document.readyState == 'complete' && !!document.querySelector('#token')")
	b.Eval("document.querySelector('#token').value = '" + f.tokens[client.View] + "'")
	b.Click("#login")
	b.Until("[...document.querySelectorAll('[data-vm=web] .days span')].map(e => e.className[0] + e.className[1]).join('').startsWith('gogogobagogogogobrgo')")
	b.Until("document.querySelector('[data-vm=web] .past a').textContent == 'served 99.948 %'")
	b.Shot("overview-days")

	b.Click("#report")
	b.Until("/web\\s+99.948 %\\s+99.948 %\\s+20 min 42 s\\s+0 s\\s+48 h\\s+2\\s+1/.test(document.querySelector('#report-summary')?.innerText)")
	b.Until("/2026-04-04 01:00:00.*20 min.*Down: it lost all its copies.*341 ms.*<i>host2<.i>.*host1 in a planned test/s.test(document.querySelector('[data-report=web]').innerText) && !document.querySelector('main i, main b')")
	b.Until("document.querySelector('#month').value == '2026-04'")
	b.Shot("report")
	b.Ask("Emulation.setEmulatedMedia", object{"media": "print"}, nil)
	b.Until("!document.querySelector('#print').checkVisibility() && !document.querySelector('#top').checkVisibility()")
	b.Shot("report-printed")
	b.Ask("Emulation.setEmulatedMedia", object{"media": ""}, nil)

	b.Eval("location.hash = '#/report/2999-01'")
	b.Until("/has not begun/.test(document.querySelector('.report .bad')?.textContent)")
}

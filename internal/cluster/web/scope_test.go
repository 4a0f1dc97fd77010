// SPDX-License-Identifier: Apache-2.0

package web

import (
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
)

// openToLimited opens the routes that the overview may use with a token for some VMs.
func openToLimited(routes []api.Route) []api.Route {
	for i, r := range routes {
		if !strings.Contains(r.Pattern, "/notifications") {
			routes[i].Scoped = &api.ScopeRule{}
		}
	}
	return routes
}

// With a token for some VMs the dashboard names its limit, offers nothing for hosts, and asks for nothing that is closed to it.
func limited(t *testing.T, b *browser) {
	f := newFake(t)
	text, token := api.NewToken("plant", client.Admin, time.Now(), time.Hour)
	token.VMs = []string{"w*"}
	f.mu.Lock()
	f.known[token.ID] = token
	f.mu.Unlock()
	b.Ask("Network.clearBrowserCookies", object{}, nil)
	b.Ask("Page.navigate", object{"url": f.srv.URL + "/"}, nil)
	b.Until("document.readyState == 'complete' && !!document.querySelector('#token')")
	b.Eval("document.querySelector('#token').value = '" + text + "'")
	b.Click("#login")
	b.Until("document.querySelectorAll('.host').length == 4 && document.querySelector('.who').textContent == 'plant (admin of w*)'")
	b.Until("!document.querySelector('.host button') && !/primar/.test(document.querySelector('.hosts').textContent)")
	for _, line := range b.Said() {
		if strings.Contains(line, "status of 403") {
			t.Errorf("the page's console: %s", line)
		}
	}
}
